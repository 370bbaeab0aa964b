// Arbitrary bytes as the journal of replacements, a cluster record, a log's position and the
// counted growth: what is accepted is written again with the same meaning.
#include <fmt/format.h>

#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "base/crc32c.h"
#include "replace/cluster_record.h"
#include "replace/journal.h"
#include "replace/log_position.h"
#include "space/growth_file.h"
#include "support/memory_files.h"

namespace {

void ReadAsGrowth(const std::string& bytes) {
  test_support::MemoryFiles files;
  files.Put("/growth", bytes);
  space::GrowthFile file(files, "/");
  const auto counted = file.Read();
  if (!counted.ok()) return;
  CHECK(file.Update(*counted, /*step_bytes=*/0).ok());
  const auto again = space::GrowthFile(files, "/").Read();
  CHECK(again.ok() && *again == *counted);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string bytes(reinterpret_cast<const char*>(data), size);
  ReadAsGrowth(bytes);
  for (const std::string& text :
       {bytes, bytes + fmt::format("crc32c {:08x}\n", base::Crc32c(0, bytes))}) {
    if (const auto record = replace::DecodeClusterRecord(text))
      CHECK(replace::EncodeClusterRecord(*record) == text);
    if (const auto position = replace::DecodeLogPosition(text))
      CHECK(replace::EncodeLogPosition(*position) == text);
    const auto journal = replace::DecodeJournal(text);
    if (!journal.ok()) continue;
    CHECK(replace::EncodeJournal(*journal) == text);
    CHECK(journal->CountRecent({}) <= journal->replacements.size());
  }
  return 0;
}
