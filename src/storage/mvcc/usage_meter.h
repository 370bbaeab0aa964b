// Keeps a UsageTable in step with a store. The store reports its changes on the apply and backend
// threads; any thread reads. The lock is a leaf.
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "absl/container/btree_set.h"
#include "absl/status/status.h"
#include "base/mutex.h"
#include "mvcc/backend.h"
#include "mvcc/key_index.h"
#include "mvcc/usage_table.h"

namespace mvcc {

struct UsageSample {
  std::vector<PrefixUsage> rows;
  UsageCounts total;
  // The stored history found at the load, and all since: compactions do not lower it.
  int64_t history_added_bytes = 0;
  uint64_t loads = 0;   // a new value means a new database
  bool folded = false;  // see UsageTable
};

class UsageMeter {
 public:
  // --- for the store ---
  // Starts over. `index` is that of `records`, and `compacted` the last finished compaction.
  void Load(const RecordSummaries& records, const KeyIndex& index, int64_t compacted);
  // `record` was appended, and makes history of `previous`, if that is given.
  absl::Status OnWrite(const Record& record, const std::optional<Record>& previous);
  // The record at `revision` has become history, but was not read. True if none was deferred yet.
  bool Defer(Revision revision);
  // Reads and counts the first few of those in the file, and returns how many. A compaction counts
  // those that it reaches first, so this is for its thread.
  absl::StatusOr<size_t> CountDeferred(const Backend& backend);
  // A compaction has reached `record`; `first_time` if no earlier one has.
  absl::Status OnCompacted(const Record& record, bool removed, bool first_time);

  // --- any thread ---
  UsageSample Sample() const;
  std::string_view RowOf(std::string_view key) const;
  void ResetGrowth();
  // Of all records since this object was made. Takes no lock.
  int64_t written_bytes() const { return written_bytes_.load(std::memory_order_relaxed); }

 private:
  void CountAsHistory(std::string_view key, Revision revision, int64_t bytes, int64_t growth_bytes)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  mutable base::Mutex mutex_;
  absl::btree_set<Revision> deferred_ ABSL_GUARDED_BY(mutex_);
  UsageTable table_ ABSL_GUARDED_BY(mutex_);
  int64_t history_added_bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  uint64_t loads_ ABSL_GUARDED_BY(mutex_) = 0;
  std::atomic<int64_t> written_bytes_{0};
};

}  // namespace mvcc
