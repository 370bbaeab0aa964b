// What Store keeps, for the files that implement it (store*.cc, write_txn.cc, range_cursor.cc,
// compaction.cc, watcher_group.cc). Internal to mvcc.
// Not thread-safe: used by the one thread that owns the objects it is given.
#pragma once

#include <deque>
#include <memory>
#include <mutex>
#include <optional>
#include <shared_mutex>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "mvcc/compaction.h"
#include "mvcc/event_builder.h"
#include "mvcc/key_index.h"
#include "mvcc/key_value.h"
#include "mvcc/rw_lock.h"
#include "mvcc/store.h"

namespace mvcc {

// A key came to life or died: what counting at a slightly older revision has to take back.
struct CountChange {
  int64_t main = 0;
  int delta = 0;  // +1 or -1
  std::string key;
};

struct Store::Impl {
  StoreOptions options;

  mutable RwLock lock;  // the index lock; guards what follows
  KeyIndex index;
  std::deque<CountChange> count_changes;  // ascending; all with main >= count_from
  int64_t count_from = 0;
  uint64_t epoch = 0;  // counts Reload: a walk in slices starts again when it changed
  std::shared_ptr<CompactionJob> compaction;  // replaced by Reload
  ViewPtr reloading;  // the old database, while Reload makes the index of the new one

  // --- apply thread only ---
  WatchHub* hub = nullptr;  // set by the hub itself, before the first write
  bool writing = false;
  bool met_damage = false;  // the transaction is incomplete, and must stay invisible
  bool collect_events = false;
  bool collect_previous = false;
  bool skipped_previous = false;  // of a key that nobody watches
  ViewPtr view;                   // of the open transaction, pinned when first needed
  EventBuilder events;
  std::vector<std::pair<int64_t, std::string>> attachments;

  std::atomic<uint64_t> puts{0};
  std::atomic<uint64_t> put_bytes{0};
  std::atomic<uint64_t> deletes{0};
  std::atomic<uint64_t> txns{0};
  mutable std::atomic<uint64_t> ranges{0};

  // The view that belongs to the index. Under the shared lock.
  ViewPtr View(const Backend& backend) const {
    return reloading != nullptr ? reloading : backend.View();
  }

  std::shared_ptr<CompactionJob> Compaction() const {
    std::shared_lock guard(lock);
    return compaction;
  }

  // Under the exclusive lock.
  void NoteCount(int64_t main, int delta, std::string_view key);

  // Live keys of the interval at `at_main`, if that can be told without a walk. Under the shared
  // lock.
  std::optional<int64_t> QuickCount(std::string_view key, std::string_view end,
                                    int64_t at_main) const;
};

// What the reads of a range need to know about where they read; txn reads differ from outside ones.
struct ReadPoint {
  int64_t revision = 0;  // the header's
  int64_t at_main = 0;
  uint64_t epoch = 0;
  ViewPtr view;
};

// Where a query reads, outside (`txn` null) or inside the write transaction, and whether it may.
// Under the shared lock.
absl::Status TakeReadPoint(const Store& store, const Store::Impl& impl, const RangeQuery& query,
                           const WriteTxn* txn, ReadPoint* point);

// A read at `revision` that has handed out nothing yet begins anew if the database was replaced, or
// if it is of the current revision and a compaction has passed it.
inline bool MayBeginAnew(int64_t revision, const absl::Status& status) {
  return absl::IsAborted(status) || (revision <= 0 && status == CompactedError());
}

// Replaces `records` by those of revisions that the index gave at this point; the absence of one is
// damage. The caller verifies them when it uses them.
absl::Status LocateRecords(const Store& store, const ReadPoint& point,
                           std::span<const Revision> revisions,
                           std::vector<std::string_view>* records);

// So few are still in the CPU's cache after their copy.
inline constexpr size_t kRecordsPerVerify = 16;

// For who copies records[at] now and those behind it next: they lie all over the file, where the
// CPU does not look ahead by itself.
void PrefetchBehind(std::span<const std::string_view> records, size_t at);

// Whether the answer is the interval as the index has it: neither sorted anew nor filtered.
bool InKeyOrder(const RangeQuery& query);

// Whether the index has all that the answer shows. It knows no lease, so as in etcd, keys without
// values have one only if they are sorted by value.
bool ListsKeys(const RangeQuery& query);

// The records of a query that is not in key order, as LocateRecords gives them: filtered, sorted
// and cut to the limit. Sets `count`, `returned` and `more` of a fresh result.
absl::StatusOr<std::vector<std::string_view>> SortedRecords(const Store& store,
                                                            const RangeQuery& query,
                                                            const ReadPoint& point,
                                                            RangeResult* result);
// The same for a query that lists keys.
absl::Status VisitSortedKeys(const Store& store, const RangeQuery& query, const ReadPoint& point,
                             RangeResult* result,
                             absl::FunctionRef<void(std::string_view, const KeyState&)> visit);

// What `bytes` take as a protobuf field.
size_t FieldSize(uint32_t field, size_t bytes);

// Appends a record as the query wants it: whole, or without its value.
absl::Status AppendRecord(const RangeQuery& query, std::string_view stored, uint32_t field,
                          std::string* out);

// What a range without values shows of a key.
KeyValue KeyOnly(std::string_view key, const KeyState& state);
void AppendKeyOnly(uint32_t field, std::string_view key, const KeyState& state, std::string* out);

// Whether `k` lies in the interval as requests give it.
bool InInterval(std::string_view k, std::string_view key, std::string_view end);

// The walk in slices that all reads share.
class IndexWalk {
 public:
  // The interval is copied; `point` is borrowed.
  IndexWalk(const Store& store, std::string_view key, std::string_view end, const ReadPoint& point)
      : store_(store), impl_(*store.impl_), key_(key), end_(end), point_(point) {}

  // One slice of at most `keys_max` keys (dead ones included): calls `visit` under the index lock
  // until it returns false. False when the walk is over or was stopped. Compacted when a compaction
  // has passed the revision read; Aborted when the database was replaced.
  absl::StatusOr<bool> Slice(absl::FunctionRef<bool(std::string_view, const KeyState&)> visit,
                             size_t keys_max = kKeysPerLock);
  // The live keys of the whole interval.
  absl::StatusOr<int64_t> Count();

 private:
  absl::Status Check() const;

  const Store& store_;
  const Store::Impl& impl_;
  std::string key_;
  const std::string end_;
  const ReadPoint& point_;
};

}  // namespace mvcc
