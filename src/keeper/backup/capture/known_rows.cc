#include "capture/known_rows.h"

#include <algorithm>
#include <unordered_set>

#include "base/bytes.h"
#include "base/check.h"
#include "base/sha256.h"
#include "base/status.h"
#include "capture/examine.h"
#include "snapshot/records.h"

namespace capture {
namespace {

// The origin in four numbers, a hash for each row, and the SHA-256 of all that.
constexpr size_t kOriginBytes = 4 * sizeof(uint64_t);
constexpr size_t kChecksumBytes = 32;

uint32_t ShortHashOf(const events::LiveRows::Change& row) {
  return static_cast<uint32_t>(row.row_low);
}

bool IsPut(const snapshot::KeyRecord& record) {
  return !record.revision.tombstone && !record.value.empty();
}

}  // namespace

std::string KnownRows::Encode(const Origin& origin, const events::LiveRows& rows) {
  std::string bytes;
  bytes.reserve(kOriginBytes + rows.size() * sizeof(uint32_t) + kChecksumBytes);
  bytes.resize(kOriginBytes + rows.size() * sizeof(uint32_t));
  base::StoreBe64(bytes.data(), origin.timeline.cluster_id);
  base::StoreBe64(bytes.data() + 8, static_cast<uint64_t>(origin.timeline.number));
  base::StoreBe64(bytes.data() + 16, static_cast<uint64_t>(origin.revision));
  base::StoreBe64(bytes.data() + 24, origin.member_id);
  char* at = bytes.data() + kOriginBytes;
  rows.ForEach([&](const events::LiveRows::Change& row) {
    base::StoreBe32(at, ShortHashOf(row));
    at += sizeof(uint32_t);
  });
  const base::Digest checksum = base::Sha256(bytes);
  bytes += base::DigestBytes(checksum);
  return bytes;
}

absl::StatusOr<std::string> KnownRows::Encode(const Origin& origin, const bolt::ReadTx& db) {
  events::LiveRows rows;
  RETURN_IF_ERROR(snapshot::ForEachRecord(db, [&](const snapshot::KeyRecord& record) {
    rows.Apply(ChangeOf(record));
    return absl::OkStatus();
  }));
  return Encode(origin, rows);
}

absl::StatusOr<KnownRows> KnownRows::Decode(std::string_view bytes) {
  if (bytes.size() < kOriginBytes + kChecksumBytes || bytes.size() % sizeof(uint32_t) != 0)
    return absl::DataLossError("it is cut off");
  const std::string_view body = bytes.substr(0, bytes.size() - kChecksumBytes);
  const base::Digest checksum = base::Sha256(body);
  if (base::DigestBytes(checksum) != bytes.substr(body.size()))
    return absl::DataLossError("its checksum differs");

  KnownRows known;
  known.origin_ = {.timeline = {.cluster_id = base::LoadBe64(body.data()),
                                .number = static_cast<int64_t>(base::LoadBe64(body.data() + 8))},
                   .revision = static_cast<int64_t>(base::LoadBe64(body.data() + 16)),
                   .member_id = base::LoadBe64(body.data() + 24)};
  known.hashes_.reserve((body.size() - kOriginBytes) / sizeof(uint32_t));
  for (size_t at = kOriginBytes; at < body.size(); at += sizeof(uint32_t))
    known.hashes_.push_back(base::LoadBe32(body.data() + at));
  std::ranges::sort(known.hashes_);
  return known;
}

absl::StatusOr<bool> KnownRows::CanPrecede(const bolt::ReadTx& db, int64_t compact_revision) const {
  CHECK(compact_revision > origin_.revision);
  // A compaction that is still under way has left rows that were replaced before it.
  std::unordered_set<uint64_t> strange;
  RETURN_IF_ERROR(snapshot::ForEachRecord(db, [&](const snapshot::KeyRecord& record) {
    const int64_t revision = record.revision.revision.main;
    if (revision > compact_revision) return absl::OkStatus();
    const events::LiveRows::Change row = ChangeOf(record);
    if (revision <= origin_.revision && IsPut(record) &&
        !std::ranges::binary_search(hashes_, ShortHashOf(row))) {
      strange.insert(row.key);
    } else {
      strange.erase(row.key);
    }
    return absl::OkStatus();
  }));
  return strange.empty();
}

}  // namespace capture
