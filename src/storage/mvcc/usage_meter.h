// Keeps a UsageTable in step with a store. The store reports its changes on the apply and backend
// threads; any thread reads. The lock is a leaf.
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "absl/container/btree_set.h"
#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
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
  // `record` was appended, and makes history of the one at `previous`, if that is given. `read`
  // returns that one, and is called only if its size is not remembered.
  absl::Status OnWrite(const Record& record, std::optional<Revision> previous,
                       absl::FunctionRef<absl::StatusOr<std::string_view>()> read);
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
  static constexpr int64_t kRecentRevisions = 1 << 16;

  std::optional<int64_t> RecentBytes(Revision revision) const;
  void Remember(Revision revision, int64_t bytes);
  void CountAsHistory(std::string_view key, Revision revision, int64_t bytes, int64_t growth_bytes)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  mutable base::Mutex mutex_;
  absl::btree_set<Revision> deferred_ ABSL_GUARDED_BY(mutex_);
  UsageTable table_ ABSL_GUARDED_BY(mutex_);
  int64_t history_added_bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  uint64_t loads_ ABSL_GUARDED_BY(mutex_) = 0;
  std::atomic<int64_t> written_bytes_{0};

  // The sizes of the first records of the latest revisions, as a ring. Most writes replace one of
  // those, and reading it would cost a tenth of a put. Only for the thread that writes.
  std::vector<uint32_t> recent_bytes_ = std::vector<uint32_t>(kRecentRevisions);
  int64_t recent_begin_ = 0;
  int64_t recent_end_ = 0;
};

}  // namespace mvcc
