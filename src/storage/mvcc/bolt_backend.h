// Backend on a bolt file. Internal to mvcc; see backend.h for the contract.
//
// Locks, in the order they may be taken: step_mutex_ (one step of the loop at a time; held across
// file I/O; never taken by the apply thread inside an entry), mutex_ (entries, sealed batches,
// requests; for moments), view_mutex_ (the pointer to the current view; leaf).
#pragma once

#include <condition_variable>
#include <deque>
#include <memory>
#include <mutex>
#include <thread>
#include <utility>
#include <vector>

#include "bolt/compact.h"
#include "bolt/db.h"
#include "mvcc/backend.h"
#include "mvcc/batch.h"
#include "mvcc/bolt_index_file.h"
#include "mvcc/bolt_view.h"
#include "mvcc/commit_pacer.h"

namespace mvcc {

class BoltBackend final : public Backend {
 public:
  explicit BoltBackend(BackendOptions options);
  ~BoltBackend() override;
  absl::Status Init();

  void Start() override;
  absl::Status Stop() override;
  base::Duration RunOnce() override;

  absl::Status BeginEntry() override;
  void EndRequest(uint64_t index, uint64_t term, uint64_t request_id) override;
  char* AppendRecord(Revision revision, bool tombstone, size_t size) override;
  void Put(Bucket bucket, std::string_view key, std::string_view value) override;
  void Delete(Bucket bucket, std::string_view key) override;
  void RequestCommit(absl::AnyInvocable<void(const absl::Status&)> done) override;
  void SetConsistentIndex(uint64_t index, uint64_t term) override;
  absl::Status ReplaceFile(const std::string& path) override;

  absl::Status ForceCommit() override;
  absl::StatusOr<std::unique_ptr<BackendImage>> Image() override;
  absl::StatusOr<uint32_t> Hash() override;
  absl::Status Defragment() override;
  void StartDefragment(absl::AnyInvocable<void(const absl::Status&)> done) override;

  void SetCommitLimit(uint64_t index) override;
  void PrepareToStop() override;
  absl::StatusOr<bolt::ScrubStep> Scrub(uint64_t offset, uint64_t bytes, bool keep_going) override;
  bool had_damaged_meta_page() const override { return had_damaged_meta_page_; }
  bool used_index_file() const override { return index_file_.was_used(); }
  bool skipped_audit() const override { return skipped_audit_; }
  ViewPtr View() const override;
  uint64_t consistent_index() const override { return index_.load(std::memory_order_acquire); }
  uint64_t term() const override { return term_.load(std::memory_order_acquire); }
  uint64_t durable_index() const override { return durable_index_.load(std::memory_order_acquire); }
  BackendSizes sizes() const override;
  absl::Status fatal_status() const override;
  const std::string& path() const override { return options_.path; }

  std::shared_ptr<const RecordSummaries> TakeSummaries() override {
    return index_file_.TakeSummaries();
  }
  void SetJob(BackendJob* job) override;
  void WakeJob() override;
  absl::Status ScanCommitted(Revision from,
                             absl::FunctionRef<bool(const Record&)> visit) const override;
  absl::Status DeleteRecords(const RecordRun& run) override;
  PendingDeletions pending_deletions() const override { return pending_deletions_; }
  absl::Status CommitDeletions(std::string_view meta_key, std::string_view meta_value) override;

 private:
  using Done = absl::AnyInvocable<void(const absl::Status&)>;
  struct Waiter {
    uint64_t batch_number = 0;  // durable once this batch is
    Done done;
  };
  // What one commit has changed, in this order.
  struct Changes {
    std::vector<RecordRun> deleted = {};
    std::vector<std::shared_ptr<const Batch>> batches = {};
    std::string meta_key = {};
    std::string meta_value = {};

    uint64_t bytes() const;
  };
  // A defragmentation between two steps. Touched under step_mutex_ only.
  struct Defragmentation {
    std::shared_ptr<OpenDb> target;
    std::string path;
    std::unique_ptr<bolt::ReadTx> source;
    std::unique_ptr<bolt::CompactCopier> copier;  // null once everything is copied
    std::deque<Changes> replay;                   // committed since to the old file
    uint64_t replay_bytes = 0;
    std::vector<RecordRun> deleted;  // from the old file, and not committed yet
    bool met_compaction = false;
    size_t callers = 0;       // the requests that came before it began
    uint64_t step_bytes = 0;  // of the last step of the copy
    uint64_t step_index = 0;  // the last entry before that step
    int busy_steps_left = 0;  // until the store counts as idle
    std::optional<base::Duration> quickest_step;
    base::Duration started{};
    int rounds = 0;  // replays that met new batches at their end
  };
  // A replaced file that stays open until nobody maps it.
  struct Retired {
    std::weak_ptr<OpenDb> readers;
    std::unique_ptr<base::File> file;
  };

  // --- under mutex_ ---
  void SealLocked();
  // Returns the view before, which may be the last holder of much: let it go after the lock.
  ViewPtr PublishViewLocked(std::shared_ptr<const CommittedState> committed);
  bool CommitDueLocked(base::Duration now) const;
  // The next batch to be committed lies above the commit limit.
  bool HeldLocked() const { return !sealed_.empty() && sealed_.front()->index > commit_limit_; }
  void WakeLocked();

  // --- under step_mutex_ ---
  absl::StatusOr<std::shared_ptr<OpenDb>> OpenFile(const std::string& path, bool existing_only);
  absl::Status Adopt(std::shared_ptr<OpenDb> db);
  void RemoveScratchFiles();
  void PassChecksumFileTo(OpenDb& successor);
  absl::Status CommitSealed();
  absl::Status WriteBatches(bolt::WriteTx& tx,
                            const std::vector<std::shared_ptr<const Batch>>& batches,
                            uint64_t* operations);
  absl::StatusOr<bolt::WriteTx*> BeginDeletions();
  std::unique_ptr<bolt::WriteTx> TakeDeletions();
  static absl::StatusOr<uint64_t> DeleteRun(bolt::WriteTx& tx, const RecordRun& run);
  static absl::Status PutMeta(bolt::WriteTx& tx, std::string_view key, std::string_view value);
  absl::Status StepLocked(base::Duration now, base::Duration* next);
  absl::Status StepDefragmentation(base::Duration now);
  absl::Status BeginDefragmentation(base::Duration now);
  uint64_t BusyStepBytes() const;
  absl::Status CopyOnce();
  void KeepForReplay(Changes changes);
  absl::Status ReplayOnce();
  absl::Status SwapFiles();
  void EndDefragmentation(const absl::Status& status);
  base::Duration StepRetired(base::Duration now);
  base::Duration StepIndexFile(base::Duration now);

  bolt::Checksums ChecksumsOf(const std::string& path);
  void Fail(const absl::Status& status);
  void ThreadMain();

  BackendOptions options_;
  bool had_damaged_meta_page_ = false;
  bool skipped_audit_ = false;
  IndexFile index_file_{*options_.files, *options_.clock, options_.index_file};
  std::shared_ptr<OpenDb> db_;  // written under step_mutex_ and mutex_

  std::mutex step_mutex_;
  BackendJob* job_ = nullptr;  // under step_mutex_, as all down to mutex_
  base::Duration job_due_{};
  bool job_active_ = false;
  std::unique_ptr<bolt::WriteTx> deletions_;  // what the job has deleted since the last commit
  PendingDeletions pending_deletions_;
  std::unique_ptr<Defragmentation> defragmentation_;
  base::Duration defragmentation_due_{};
  std::vector<Retired> retired_;
  base::Duration retired_due_{};

  mutable std::mutex mutex_;
  std::condition_variable loop_wake_;  // the loop has something to do
  std::condition_variable room_;       // pending bytes fell, or a failure
  bool threaded_ = false;
  bool stopping_ = false;
  bool woken_ = false;
  bool job_woken_ = false;
  bool in_entry_ = false;
  bool seal_wanted_ = false;  // at the next border
  bool commit_now_ = false;   // a commit is asked for, whatever the interval says
  base::Duration commit_due_ = base::Duration::max();  // by the interval
  base::Duration unpaced_due_{};  // what commit_due_ would be without the pacer
  CommitPacer pacer_{options_.light_load_interval};
  std::shared_ptr<Batch> active_;
  std::vector<std::shared_ptr<const Batch>> sealed_;
  uint64_t sealed_bytes_ = 0;
  uint64_t commit_limit_ = UINT64_MAX;
  bool commit_limit_is_final_ = false;
  std::vector<Waiter> waiters_;
  std::vector<Done> defragment_requests_;
  bool defragmenting_ = false;
  absl::Status fatal_;
  std::shared_ptr<const CommittedState> committed_;

  Batch* writing_ = nullptr;  // apply thread: the active batch while an entry is open
  std::atomic<uint64_t> index_{0};
  std::atomic<uint64_t> term_{0};
  std::atomic<uint64_t> durable_index_{0};

  mutable std::mutex view_mutex_;
  ViewPtr view_;

  std::thread thread_;
};

}  // namespace mvcc
