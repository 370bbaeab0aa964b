// Arbitrary bytes as an index file, and as the body of one with a right header. What is accepted
// builds a key index and a usage table.
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/check.h"
#include "base/crc32c.h"
#include "mvcc/index_format.h"
#include "mvcc/key_index.h"
#include "mvcc/usage_meter.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string bytes(reinterpret_cast<const char*>(data), size);
  const mvcc::DbIdentity db{.txid = 1, .digest = 2};
  const std::string header =
      mvcc::EncodeIndexHeader(db, {.bytes = size, .crc = base::Crc32c(0, bytes)});
  for (const std::string& file : {bytes, header + bytes}) {
    const auto decoded = mvcc::DecodeIndexFile(file, db);
    if (!decoded.ok()) continue;
    std::vector<mvcc::KeyIndexLoader::Shard> shards(1);
    mvcc::AddToShard(decoded->records.parts(), shards.data());
    CHECK(shards[0].size() == decoded->extent.records - decoded->extent.deleted);
    const auto index =
        mvcc::KeyIndexLoader::Build(std::move(shards), [](std::string_view, int64_t) {});
    CHECK(index.ok() && index->CheckInvariants().ok());
    mvcc::UsageMeter().Load(decoded->records, *index, -1);
  }
  return 0;
}
