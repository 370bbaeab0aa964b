// The online defragmentation of the db file, as steps of the backend's loop:
//
//   copy     the pages of one read transaction go into db.tmp.<random>, in synced steps. Writes
//            and compactions go on in the old file, and their changes are kept
//   replay   the kept changes are committed to the new file
//   swap     the last changes are replayed, and the new file is renamed over the old one
//
// Until the rename the old file is whole and in use; the new one is then equal to it.
#include <utility>

#include "base/bytes.h"
#include "base/status.h"
#include "mvcc/bolt_backend.h"

namespace mvcc {
namespace {

// Batches kept for the replay; a writer that outruns the copy beyond this ends the defragmentation.
constexpr uint64_t kReplayBytesMax = 512u << 20;
constexpr size_t kDefragmentRequestsMax = 1024;
// Small steps keep the WAL's syncs quick. While nothing is written, each is this much larger than
// the last, up to its square.
constexpr uint64_t kIdleStepGrowth = 8;
constexpr uint64_t kStepGrowthMax = kIdleStepGrowth * kIdleStepGrowth;
// A step takes milliseconds, so one without a write does not show that the writers have gone.
constexpr int kBusyStepsAfterWrite = 32;
// What the smallest step takes on a fast disk.
constexpr base::Duration kQuickStep = std::chrono::milliseconds(2);
constexpr base::Duration kRetirePause = std::chrono::milliseconds(10);
// What a file grows by beyond need, and so the least room to ask for.
constexpr uint64_t kGrowthBytes = 16u << 20;

}  // namespace

absl::Status BoltBackend::Defragment() {
  std::mutex mutex;
  std::condition_variable ended;
  std::optional<absl::Status> result;
  StartDefragment([&](const absl::Status& status) {
    std::lock_guard lock(mutex);
    result = status;
    ended.notify_one();
  });
  while (true) {
    {
      std::unique_lock lock(mutex);
      if (result.has_value()) return *result;
      bool threaded = false;
      {
        std::lock_guard state(mutex_);
        threaded = threaded_;
      }
      if (threaded) {
        ended.wait(lock, [&] { return result.has_value(); });
        return *result;
      }
    }
    {
      std::lock_guard step(step_mutex_);
      defragmentation_due_ = base::Duration::min();  // nobody to make room for
      job_due_ = base::Duration::min();
    }
    RunOnce();
  }
}

void BoltBackend::StartDefragment(Done done) {
  absl::Status refused;
  {
    std::lock_guard lock(mutex_);
    if (!fatal_.ok()) {
      refused = fatal_;
    } else if (stopping_) {
      refused = absl::AbortedError("defragmentation: the server stops");
    } else if (defragment_requests_.size() >= kDefragmentRequestsMax) {
      refused = absl::ResourceExhaustedError("defragmentation: too many calls wait for it already");
    } else {
      defragmenting_ = true;
      defragment_requests_.push_back(std::move(done));
      WakeLocked();
      return;
    }
  }
  done(refused);
}

absl::Status BoltBackend::BeginDefragmentation(base::Duration now) {
  auto job = std::make_unique<Defragmentation>();
  job->started = now;
  const uint64_t needed = db_->db->in_use_bytes() + kGrowthBytes;
  ASSIGN_OR_RETURN(const uint64_t free, options_.files->FreeBytes(base::DirName(options_.path)));
  if (free < needed) {
    return base::MakeStatus(absl::StatusCode::kResourceExhausted,
                            "defragmentation: the copy of {} needs {} bytes, {} are free",
                            options_.path, needed, free);
  }
  job->path = options_.path + ".tmp." + base::IdToHex(options_.random->Next());
  bolt::Options options;
  options.store_freelist = options_.store_freelist;
  options.map_reserve_bytes = options_.map_reserve_bytes;
  options.no_sync = options_.no_sync;
  options.page_bytes = db_->db->page_bytes();
  options.checksums = ChecksumsOf(job->path);
  job->target = std::make_shared<OpenDb>();
  absl::StatusOr<std::unique_ptr<bolt::DB>> target =
      bolt::DB::Open(*options_.files, job->path, std::move(options), *options_.clock);
  if (!target.ok()) {
    options_.files->Remove(job->path).IgnoreError();  // perhaps it was not even made
    return target.status();
  }
  job->target->db = *std::move(target);
  job->step_index = consistent_index();
  job->source = db_->db->BeginRead();
  job->copier = std::make_unique<bolt::CompactCopier>(*job->source, *job->target->db);
  std::lock_guard lock(mutex_);
  job->callers = defragment_requests_.size();
  defragmentation_ = std::move(job);
  return absl::OkStatus();
}

// One step. What goes wrong with the copy ends the defragmentation, not the server; only a failure
// of the file in use is returned.
absl::Status BoltBackend::StepDefragmentation(base::Duration now) {
  absl::Status status;
  if (defragmentation_ == nullptr) {
    // From here on each committed batch is kept for the replay.
    RETURN_IF_ERROR(CommitSealed());
    status = BeginDefragmentation(now);
  } else if (defragmentation_->copier != nullptr) {
    status = CopyOnce();
  } else if (defragmentation_->replay.size() > 2 && defragmentation_->rounds < 1000) {
    status = ReplayOnce();
  } else {
    ++defragmentation_->rounds;
    RETURN_IF_ERROR(CommitSealed());
    if (deletions_ != nullptr) RETURN_IF_ERROR(CommitDeletions({}, {}));
    // A large remainder is replayed in paced steps first; a small one now, so that the two files
    // are equal.
    if (defragmentation_->replay_bytes <= BusyStepBytes() || defragmentation_->rounds >= 1000) {
      while (status.ok() && !defragmentation_->replay.empty()) status = ReplayOnce();
      if (status.ok()) {
        RETURN_IF_ERROR(SwapFiles());
        EndDefragmentation(absl::OkStatus());
        return absl::OkStatus();
      }
    } else {
      status = ReplayOnce();
    }
  }
  if (status.ok() && defragmentation_->replay_bytes > kReplayBytesMax) {
    status = base::MakeStatus(absl::StatusCode::kResourceExhausted,
                              "defragmentation: more than {} bytes were written during the copy",
                              kReplayBytesMax);
  }
  if (!status.ok()) {
    EndDefragmentation(status);
    return absl::OkStatus();
  }
  defragmentation_due_ = options_.clock->Monotonic() + options_.defragment_pause;
  return absl::OkStatus();
}

// Slow syncs must not limit the rate of the copy, nor a writer outrun it.
uint64_t BoltBackend::BusyStepBytes() const {
  const Defragmentation& job = *defragmentation_;
  const auto for_syncs = static_cast<uint64_t>(job.quickest_step.value_or(kQuickStep) / kQuickStep);
  const uint64_t for_writes = kStepGrowthMax * job.replay_bytes / (kReplayBytesMax / 4);
  return options_.defragment_step_bytes *
         std::clamp<uint64_t>(std::max(for_syncs, for_writes), 1, kStepGrowthMax);
}

absl::Status BoltBackend::CopyOnce() {
  Defragmentation& job = *defragmentation_;
  const uint64_t index = consistent_index();
  if (std::exchange(job.step_index, index) != index) job.busy_steps_left = kBusyStepsAfterWrite;
  if (job.busy_steps_left > 0) {
    --job.busy_steps_left;
    job.step_bytes = 0;
  }
  job.step_bytes = std::clamp(job.step_bytes * kIdleStepGrowth, BusyStepBytes(),
                              options_.defragment_step_bytes * kStepGrowthMax);
  const base::Duration begun = options_.clock->Monotonic();
  ASSIGN_OR_RETURN(const bool done, job.copier->Step(job.step_bytes));
  const base::Duration took = options_.clock->Monotonic() - begun;
  job.quickest_step = std::min(job.quickest_step.value_or(took), took);
  if (done) {
    job.copier.reset();
    job.source.reset();
  }
  return absl::OkStatus();
}

uint64_t BoltBackend::Changes::bytes() const {
  uint64_t sum = deleted.size() * sizeof(RecordRun);
  for (const auto& batch : batches) sum += batch->bytes();
  return sum;
}

// After each commit to the old file, which takes the pending deletions with it.
void BoltBackend::KeepForReplay(Changes changes) {
  Defragmentation& job = *defragmentation_;
  changes.deleted = std::exchange(job.deleted, {});
  job.met_compaction |= !changes.deleted.empty();
  job.replay_bytes += changes.bytes();
  job.replay.push_back(std::move(changes));
}

// At least two commits become one, so that the replay gains on a writer that commits at each step.
absl::Status BoltBackend::ReplayOnce() {
  Defragmentation& job = *defragmentation_;
  ASSIGN_OR_RETURN(const std::unique_ptr<bolt::WriteTx> tx, job.target->db->BeginWrite());
  uint64_t operations = 0;
  uint64_t bytes = 0;
  std::ptrdiff_t taken = 0;
  for (const Changes& changes : job.replay) {
    if (taken >= 2 && bytes >= BusyStepBytes()) break;
    for (const RecordRun& run : changes.deleted) RETURN_IF_ERROR(DeleteRun(*tx, run).status());
    RETURN_IF_ERROR(WriteBatches(*tx, changes.batches, &operations));
    RETURN_IF_ERROR(PutMeta(*tx, changes.meta_key, changes.meta_value));
    bytes += changes.bytes();
    ++taken;
  }
  RETURN_IF_ERROR(tx->Commit().status());
  job.replay_bytes -= bytes;
  job.replay.erase(job.replay.begin(), job.replay.begin() + taken);
  return absl::OkStatus();
}

// The new file holds what the old one holds. From the rename on only the new one counts, so a
// failure is final.
absl::Status BoltBackend::SwapFiles() {
  Defragmentation& job = *defragmentation_;
  Retired retired;
  absl::StatusOr<std::unique_ptr<base::File>> old_file = options_.files->Open(options_.path, {});
  // Else its last reader frees it.
  if (old_file.ok()) retired.file = *std::move(old_file);
  RETURN_IF_ERROR(options_.files->Rename(job.path, options_.path));
  RETURN_IF_ERROR(options_.files->SyncDirectory(base::DirName(options_.path)));
  job.path.clear();
  PassChecksumFileTo(*job.target);
  ASSIGN_OR_RETURN(std::shared_ptr<const CommittedState> state, CommittedState::Begin(job.target));
  index_file_.OnDefragmented(state->tx().meta());
  retired.readers = db_;
  ViewPtr old_view;
  {
    std::lock_guard lock(mutex_);
    db_ = job.target;
    old_view = PublishViewLocked(std::move(state));
  }
  if (retired.file != nullptr) retired_.push_back(std::move(retired));
  return absl::OkStatus();
}

void BoltBackend::EndDefragmentation(const absl::Status& status) {
  base::Duration total{};
  size_t served = SIZE_MAX;
  if (defragmentation_ != nullptr) {
    // Later callers may have come for what a compaction has freed since. They share another run.
    if (status.ok() && (defragmentation_->met_compaction || job_active_))
      served = defragmentation_->callers;
    total = options_.clock->Monotonic() - defragmentation_->started;
    const std::string scratch = defragmentation_->path;
    defragmentation_.reset();
    // What cannot be removed now is removed at the next start.
    if (!scratch.empty()) options_.files->Remove(scratch).IgnoreError();
  }
  if (options_.observer != nullptr) options_.observer->OnDefragment(total, status);
  std::vector<Done> requests;
  {
    std::lock_guard lock(mutex_);
    requests.swap(defragment_requests_);
    for (; requests.size() > served; requests.pop_back())
      defragment_requests_.push_back(std::move(requests.back()));
    defragmenting_ = !defragment_requests_.empty();
  }
  for (Done& done : requests) done(status);
}

// Closes replaced files here, so that no reader waits while their blocks are freed. They are never
// truncated, since another process may be copying one. Returns when to look again.
base::Duration BoltBackend::StepRetired(base::Duration now) {
  if (retired_.empty()) return base::Duration::max();
  if (now < retired_due_) return retired_due_;
  std::erase_if(retired_, [](const Retired& retired) { return retired.readers.expired(); });
  if (retired_.empty()) return base::Duration::max();
  retired_due_ = now + kRetirePause;
  return retired_due_;
}

}  // namespace mvcc
