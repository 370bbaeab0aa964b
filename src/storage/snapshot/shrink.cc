#include "snapshot/shrink.h"

#include <algorithm>
#include <vector>

#include "base/status.h"
#include "bolt/db.h"
#include "bolt/tx.h"
#include "snapshot/defragment.h"
#include "snapshot/live_records.h"
#include "snapshot/records.h"

namespace snapshot {
namespace {

constexpr size_t kDeletionsPerCommit = 10'000;

// The stored keys of all records but each key's present value, in order.
absl::StatusOr<std::vector<std::string>> DeadRecords(const bolt::ReadTx& tx) {
  ASSIGN_OR_RETURN(const LiveRecords live, LiveRecords::At(tx, kNewestRevision));
  std::vector<std::string> dead;
  RETURN_IF_ERROR(ForEachRecord(tx, [&](const KeyRecord& record) {
    if (!live.Has(record)) dead.emplace_back(record.stored_key);
    return absl::OkStatus();
  }));
  return dead;
}

absl::Status DropHistory(base::Files& files, base::Clock& clock, const std::string& path) {
  ASSIGN_OR_RETURN(const auto db,
                   bolt::DB::Open(files, path, {.existing_only = true, .no_sync = true}, clock));
  ASSIGN_OR_RETURN(const std::vector<std::string> dead, DeadRecords(*db->BeginRead()));
  for (size_t begin = 0; begin < dead.size(); begin += kDeletionsPerCommit) {
    ASSIGN_OR_RETURN(const auto tx, db->BeginWrite());
    ASSIGN_OR_RETURN(bolt::WriteBucket * keys, tx->CreateBucketIfMissing(kKeyBucket));
    for (size_t i = begin; i < std::min(dead.size(), begin + kDeletionsPerCommit); ++i)
      RETURN_IF_ERROR(keys->Delete(dead[i]).status());
    RETURN_IF_ERROR(tx->Commit().status());
  }
  return absl::OkStatus();
}

}  // namespace

absl::Status ShrinkTo(base::Files& files, base::Clock& clock, const std::string& path,
                      uint64_t bytes_max) {
  ASSIGN_OR_RETURN(const uint64_t bytes, SizeOfDb(files, clock, path));
  if (bytes <= bytes_max) return absl::OkStatus();
  RETURN_IF_ERROR(DropHistory(files, clock, path));
  return Defragment(files, clock, path, base::Duration(0), [](const DefragmentSizes&) {}).status();
}

absl::StatusOr<uint64_t> SizeOfDb(base::Files& files, base::Clock& clock, const std::string& path) {
  ASSIGN_OR_RETURN(const auto db, bolt::DB::Open(files, path, {.read_only = true}, clock));
  return db->stats().size_bytes;
}

}  // namespace snapshot
