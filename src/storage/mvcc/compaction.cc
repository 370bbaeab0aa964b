#include "mvcc/compaction.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/status.h"
#include "mvcc/rw_lock.h"
#include "mvcc/usage_meter.h"

namespace mvcc {
namespace {

constexpr size_t kHashesMax = 10;
// Keys looked at per hold of the index lock, ten or twenty microseconds.
constexpr size_t kKeysPerSlice = 32;
// Records looked at between two looks at the clock.
constexpr size_t kRecordsPerTick = 16;
// Runs of records that go with one commit: it writes two pages for each at most, 8 MiB, and the
// log's syncs wait behind them.
constexpr size_t kRunsPerCommit = 1024;
// What a quick CPU does in a slice: holds of the index lock, records of the file.
constexpr size_t kUsualHolds = 8;
constexpr size_t kUsualRecords = 1024;

// A slice is over after its time, but on a slow CPU not before it has done the usual, up to four
// times as long: whoever waits for its end is as slow there, and the compaction would take for
// ever.
class SliceEnd {
 public:
  SliceEnd(base::Duration now, base::Duration length, size_t usual)
      : end_(now + length), last_(now + 4 * length), usual_(usual) {}
  bool Reached(base::Duration now, size_t done) const {
    return now >= (done < usual_ ? last_ : end_);
  }

 private:
  const base::Duration end_;
  const base::Duration last_;
  const size_t usual_;
};

}  // namespace

DropSet::PageKey DropSet::KeyOf(const RevisionKey& record) {
  return {
      record.revision.main / static_cast<int64_t>(kPageRevisions),
      static_cast<uint64_t>(record.revision.sub) << 1 | static_cast<uint64_t>(record.tombstone)};
}

size_t DropSet::BitOf(const RevisionKey& record) {
  return static_cast<size_t>(record.revision.main) % kPageRevisions;
}

void DropSet::Add(const RevisionKey& record) { pages_[KeyOf(record)].set(BitOf(record)); }

bool DropSet::Contains(const RevisionKey& record) const {
  const auto page = pages_.find(KeyOf(record));
  return page != pages_.end() && page->second.test(BitOf(record));
}

CompactionJob::CompactionJob(Backend& backend, RwLock& lock, KeyIndex& index,
                             const StoreOptions& options)
    : backend_(backend), lock_(lock), index_(index), options_(options) {}

base::Duration CompactionJob::Now() const {
  return options_.clock != nullptr ? options_.clock->Monotonic() : base::Duration::zero();
}

void CompactionJob::Enqueue(Request request) {
  {
    std::lock_guard lock(mutex_);
    // A hash is stored only if the compaction before was complete when this one was scheduled.
    if (!last_finished_) request.resumed = true;
    last_finished_ = false;
    queue_.push_back(std::move(request));
  }
  backend_.WakeJob();
}

void CompactionJob::MarkReady(int64_t revision) {
  {
    std::lock_guard lock(mutex_);
    for (Request& request : queue_) request.ready = request.ready || request.revision <= revision;
  }
  backend_.WakeJob();
}

void CompactionJob::Cancel(const absl::Status& status) {
  std::vector<Done> ended;
  {
    std::lock_guard lock(mutex_);
    if (running_ && current_.done) ended.push_back(std::move(current_.done));
    for (Request& request : queue_) {
      if (request.done) ended.push_back(std::move(request.done));
    }
    for (Done& done : idle_waiters_) ended.push_back(std::move(done));
    queue_.clear();
    idle_waiters_.clear();
    running_ = false;
  }
  phase_ = Phase::kIdle;
  drops_ = {};
  for (Done& done : ended) done(status);
}

void CompactionJob::WhenIdle(Done done) {
  {
    std::lock_guard lock(mutex_);
    if (running_ || !queue_.empty()) {
      idle_waiters_.push_back(std::move(done));
      return;
    }
  }
  done(absl::OkStatus());
}

size_t CompactionJob::pending() const {
  std::lock_guard lock(mutex_);
  return queue_.size() + (running_ ? 1 : 0);
}

std::vector<HashKv> CompactionJob::hashes() const {
  std::lock_guard lock(mutex_);
  return hashes_;
}

std::optional<HashKv> CompactionJob::FindHash(int64_t revision) const {
  std::lock_guard lock(mutex_);
  for (const HashKv& hash : hashes_) {
    if (hash.hash_revision == revision) return hash;
  }
  return std::nullopt;
}

bool CompactionJob::TakeNext() {
  {
    std::lock_guard lock(mutex_);
    if (queue_.empty() || !queue_.front().ready) return false;
    current_ = std::move(queue_.front());
    queue_.pop_front();
    running_ = true;
  }
  started_ = Now();
  phase_ = Phase::kIndex;
  hashing_ = !current_.resumed;
  resume_key_.clear();
  drops_ = {};
  any_kept_ = false;
  any_live_ = false;
  from_ = {};
  walked_since_sleep_ = 0;
  hash_ = base::Crc32c(0, BucketName(Bucket::kKey));
  return true;
}

absl::StatusOr<std::optional<base::Duration>> CompactionJob::Step() {
  if (phase_ == Phase::kIdle && !TakeNext()) return StepUsage();
  switch (phase_) {
    case Phase::kIdle:
      break;
    case Phase::kIndex:
      StepIndex();
      break;
    case Phase::kFile: {
      ASSIGN_OR_RETURN(const bool finished, StepFile());
      if (finished) {
        Finish();
      } else if (options_.compaction_sleep.has_value() &&
                 walked_since_sleep_ >= options_.compaction_sleep->records) {
        walked_since_sleep_ = 0;
        return options_.compaction_sleep->length;
      }
      break;
    }
  }
  return options_.compaction_pause;
}

absl::StatusOr<std::optional<base::Duration>> CompactionJob::StepUsage() {
  if (options_.usage == nullptr) return std::nullopt;
  const SliceEnd end(Now(), options_.compaction_slice, kUsualRecords);
  size_t records = 0;
  do {
    ASSIGN_OR_RETURN(const size_t counted, options_.usage->CountDeferred(backend_));
    if (counted == 0) return std::nullopt;
    records += counted;
  } while (options_.clock != nullptr && !end.Reached(Now(), records));
  return options_.compaction_pause;
}

void CompactionJob::StepIndex() {
  const SliceEnd end(Now(), options_.compaction_slice, kUsualHolds);
  size_t holds = 0;
  const auto record = [this](const RevisionKey& change, bool kept) {
    if (kept) {
      any_kept_ = true;
      any_live_ = any_live_ || !change.tombstone;
    } else {
      drops_.Add(change);
    }
  };
  do {
    KeyIndex::Slice slice;
    {
      std::lock_guard lock(lock_);
      slice = index_.Compact(current_.revision, resume_key_, kKeysPerSlice, record);
    }
    if (slice.done) {
      phase_ = Phase::kFile;
      return;
    }
    resume_key_ = std::move(slice.resume_key);
  } while (options_.clock != nullptr && !end.Reached(Now(), ++holds));
}

// The walk meets each record of the file up to the revision, in order, and knows from the list
// which go. The hash follows HashKV's rules with the compact revision before this one.
absl::StatusOr<bool> CompactionJob::StepFile() {
  const SliceEnd end(Now(), options_.compaction_slice, kUsualRecords);
  size_t looked_at = 0;
  bool full = false;  // the commit
  bool over = true;   // the walk has met the end
  Revision resume = from_;
  std::optional<Backend::RecordRun> run;  // the last records that were met; they go
  size_t in_run = 0;
  absl::Status status;
  const auto end_run = [&] {
    if (!run.has_value()) return absl::OkStatus();
    removed_.fetch_add(std::exchange(in_run, 0), std::memory_order_relaxed);
    return backend_.DeleteRecords(*std::exchange(run, std::nullopt));
  };
  const auto visit = [&](const Record& record) {
    if (record.revision.main > current_.revision) return false;
    const Backend::PendingDeletions pending = backend_.pending_deletions();
    full = pending.records + in_run >= options_.compaction_batch_records ||
           pending.runs >= kRunsPerCommit;
    if (full || (looked_at > 0 && looked_at % kRecordsPerTick == 0 && options_.clock != nullptr &&
                 end.Reached(Now(), looked_at))) {
      over = false;
      resume = record.revision;
      return false;
    }
    ++looked_at;
    const RevisionKey key{record.revision, record.tombstone};
    const bool goes = drops_.Contains(key);
    if (hashing_ && !(record.revision.main <= current_.previous && any_kept_ && goes) &&
        !(record.revision.main == current_.previous && record.tombstone)) {
      hash_ = base::Crc32c(
          base::Crc32c(hash_, RevisionKeyBytes(record.revision, record.tombstone).view()),
          record.value);
    }
    if (options_.usage != nullptr) {
      status = options_.usage->OnCompacted(record, goes, record.revision.main > current_.previous);
      if (!status.ok()) return false;
    }
    if (!goes) {
      status = end_run();
      return status.ok();
    }
    run = {run.has_value() ? run->first : key, key};
    ++in_run;
    return true;
  };
  RETURN_IF_ERROR(backend_.ScanCommitted(from_, visit));
  RETURN_IF_ERROR(status);
  RETURN_IF_ERROR(end_run());
  from_ = resume;
  walked_since_sleep_ += looked_at;
  if (over) {
    const RevisionKeyBytes finished(Revision{current_.revision, 0});
    RETURN_IF_ERROR(backend_.CommitDeletions("finishedCompactRev", finished.view()));
  } else if (full) {
    RETURN_IF_ERROR(backend_.CommitDeletions("", ""));
  }
  return over;
}

void CompactionJob::Finish() {
  phase_ = Phase::kIdle;
  drops_ = {};
  total_ns_.fetch_add((Now() - started_).count(), std::memory_order_relaxed);
  std::vector<Done> idle;
  {
    std::lock_guard lock(mutex_);
    running_ = false;
    if (queue_.empty()) {
      last_finished_ = true;
      idle.swap(idle_waiters_);
    }
    if (hashing_) {
      hashes_.push_back({.hash = hash_,
                         .hash_revision = current_.revision,
                         .compact_revision = current_.previous,
                         .current_revision = 0,
                         .has_keys = any_live_});
      std::sort(hashes_.begin(), hashes_.end(),
                [](const HashKv& a, const HashKv& b) { return a.hash_revision > b.hash_revision; });
      if (hashes_.size() > kHashesMax) hashes_.resize(kHashesMax);
    }
  }
  if (current_.done) current_.done(absl::OkStatus());
  for (Done& done : idle) done(absl::OkStatus());
}

}  // namespace mvcc
