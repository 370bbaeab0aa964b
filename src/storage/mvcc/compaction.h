// Physical compaction: removes from the index and from the db file what accepted compactions made
// unreachable, in the order they were accepted. Runs as a job of the backend loop, in slices; each
// slice takes the index lock for moments and reads or writes a bounded number of records, so
// neither the apply thread nor commits wait long.
//
//   index    KeyIndex::Compact in slices of keys; what it drops is noted (DropSet)
//   file     the key bucket is walked up to the revision: dropped records are deleted slice by
//            slice, as part of the commits that happen anyway, and all are hashed on the way for
//            the stored HashKV result; the last commit writes finishedCompactRev
//
// Enqueue and the queries may be called from any thread; Step belongs to the backend thread.
#pragma once

#include <bitset>
#include <cstdint>
#include <deque>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/functional/any_invocable.h"
#include "mvcc/backend.h"
#include "mvcc/store.h"

namespace mvcc {

class RwLock;

// What goes: a set of records, one bit for each, in pages of the revisions that lie together. There
// may be millions.
class DropSet {
 public:
  void Add(const RevisionKey& record);
  bool Contains(const RevisionKey& record) const;

 private:
  static constexpr size_t kPageRevisions = 512;
  using PageKey = std::pair<int64_t, uint64_t>;  // main / kPageRevisions, sub << 1 | tombstone
  using Page = std::bitset<kPageRevisions>;

  static PageKey KeyOf(const RevisionKey& record);
  static size_t BitOf(const RevisionKey& record);

  absl::flat_hash_map<PageKey, Page> pages_;
};

class CompactionJob final : public BackendJob {
 public:
  using Done = absl::AnyInvocable<void(const absl::Status&)>;

  // All borrowed. `index` is guarded by `lock`.
  CompactionJob(Backend& backend, RwLock& lock, KeyIndex& index, const StoreOptions& options);

  struct Request {
    int64_t revision = 0;
    int64_t previous = -1;  // compact revision before it
    bool resumed =
        false;  // found unfinished at start: parts may be deleted already, so no hash comes of it
    bool ready = false;  // set once all records up to `revision` are in the db file
    Done done;
  };
  void Enqueue(Request request);
  // The db file now has the request for `revision`, and the records that it concerns.
  void MarkReady(int64_t revision);
  // Ends what was enqueued, without doing it; not beside Step. `status` goes to the callbacks.
  void Cancel(const absl::Status& status);
  // Calls back once everything enqueued so far is done; at once if that is so.
  void WhenIdle(Done done);
  size_t pending() const;

  // The stored hashes, newest first.
  std::vector<HashKv> hashes() const;
  std::optional<HashKv> FindHash(int64_t revision) const;
  uint64_t removed() const { return removed_.load(std::memory_order_relaxed); }
  base::Duration total() const { return base::Duration(total_ns_.load(std::memory_order_relaxed)); }

  absl::StatusOr<std::optional<base::Duration>> Step() override;

 private:
  enum class Phase { kIdle, kIndex, kFile };

  bool TakeNext();
  // Between compactions, the meter counts what it has deferred. Returns as Step.
  absl::StatusOr<std::optional<base::Duration>> StepUsage();
  void StepIndex();
  absl::StatusOr<bool> StepFile();  // true when the compaction is finished
  void Finish();
  base::Duration Now() const;

  Backend& backend_;
  RwLock& lock_;
  KeyIndex& index_;
  const StoreOptions& options_;

  // --- backend thread ---
  Phase phase_ = Phase::kIdle;
  Request current_;
  bool hashing_ = false;
  std::string resume_key_;
  DropSet drops_;
  bool any_kept_ = false;  // keep(revision) of the hash is not empty
  bool any_live_ = false;  // and holds more than tombstones
  Revision from_;          // where the walk of the file goes on
  size_t walked_since_sleep_ = 0;
  uint32_t hash_ = 0;
  base::Duration started_{};

  std::atomic<uint64_t> removed_{0};
  std::atomic<int64_t> total_ns_{0};

  mutable std::mutex mutex_;  // leaf; guards what follows
  std::deque<Request> queue_;
  bool running_ = false;
  std::vector<Done> idle_waiters_;
  bool last_finished_ = true;  // the newest request finished before the next came
  std::vector<HashKv> hashes_;
};

}  // namespace mvcc
