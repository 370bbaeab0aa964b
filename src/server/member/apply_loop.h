// Applies committed entries and received snapshots to the state machine, in the order in which the
// raft loop hands them over, and completes the calls that wait for them. Runs on its executor; the
// methods for the raft loop only post to it.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "base/executor.h"
#include "member/apply/state_machine.h"
#include "member/observer.h"
#include "member/status.h"
#include "member/waiters.h"
#include "raft/types.h"

namespace member {

// Goes up to the raft loop for each configuration change, skipped and refused ones too.
struct AppliedConfChange {
  raft::Index index = 0;
  StateMachine::ConfChangeVerdict verdict;
};

class ApplyLoop {
 public:
  // The references outlive the loop. The functions are called on its executor.
  struct Parts {
    base::Executor& executor;
    StateMachine& state;
    Waiters& waiters;
    MemberStatus& status;
    MemberObserver& observer;
    uint64_t backlog_bytes_max = 0;
    std::function<void(AppliedConfChange)> on_conf_change;
    std::function<void()> on_snapshot_installed;
    // After each batch and each snapshot.
    std::function<void(raft::Index applied)> on_applied;
    std::function<void(const absl::Status&)> on_fatal;
  };
  explicit ApplyLoop(Parts parts) : parts_(std::move(parts)) {}

  // --- the raft loop ---
  // A few short entries may be applied before this returns, if nothing else waits.
  void Push(std::vector<raft::Entry> entries);
  // The db file at `path` takes the place of the member's.
  void PushSnapshot(raft::Index index, raft::Term term, std::string path);

  // --- any thread ---
  // More than backlog_bytes_max of entries are queued: no further ones should enter the log.
  bool backlogged() const { return queued_bytes_.load() > parts_.backlog_bytes_max; }
  // Nothing is applied until the db has committed.
  bool waits_for_db() const { return waits_for_db_.load(); }
  // `sink` outlives the executor's last task.
  void set_response_sink(ResponseSink& sink) { sink_.store(&sink); }

 private:
  struct Response {
    ProposalPtr proposal;
    ApplyResult result;
  };

  void ApplyBatch(const std::vector<raft::Entry>& entries);
  absl::Status WaitForDb(const raft::Entry* last_applied);
  absl::Status Apply(const raft::Entry& entry);
  void Install(raft::Index index, raft::Term term, const std::string& path);
  void FinishBatch(raft::Index index, raft::Term term);

  const Parts parts_;
  std::atomic<uint64_t> queued_bytes_{0};
  std::atomic<bool> waits_for_db_{false};
  std::atomic<ResponseSink*> sink_{nullptr};
  // Of the present batch.
  std::vector<Response> responses_;
  std::vector<AppliedConfChange> conf_changes_;
};

}  // namespace member
