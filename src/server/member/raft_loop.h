// Owns the raft state machine. All that one batch of its executor brings becomes one round, which
// hands entries to the LogWriter and to the apply loop. It never waits: not for those two, a file
// or a peer. Every method runs on the executor; other threads use RaftInbox.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "absl/status/status.h"
#include "base/clock.h"
#include "base/executor.h"
#include "member/apply_loop.h"
#include "member/db_trust.h"
#include "member/fitness_monitor.h"
#include "member/log_storage.h"
#include "member/log_writer.h"
#include "member/observer.h"
#include "member/options.h"
#include "member/proposal_router.h"
#include "member/raft_inbox.h"
#include "member/read_index_queue.h"
#include "member/snapshotter.h"
#include "member/status.h"
#include "member/waiters.h"
#include "peer/transport.h"
#include "raft/raw_node.h"

namespace member {

// What the raft loop tells the controllers. Called on its executor.
class RaftListener {
 public:
  // After raft's own tick.
  virtual void OnTick(base::Duration now) = 0;
  virtual void OnSoftState(const raft::SoftState& state) = 0;
  // Of a peer, before raft steps it.
  virtual void OnMessage(const raft::Message& message, base::Duration arrived) = 0;
  // A configuration change was applied, and raft knows it.
  virtual void OnConfChange() = 0;
  // Whether the quorum of the present members survives `change`.
  virtual absl::Status CheckChange(const raft::ConfChange& change) = 0;
  // A follower has responded to a heartbeat of this leader.
  virtual void OnFollowerFitness(raft::NodeId id, Fitness fitness) = 0;
  // To whom this leader should hand over, if it must; kNoNode if it reaches no voter.
  virtual raft::NodeId ChooseSuccessor() = 0;
  // See Member::ready.
  virtual bool IsReady() const = 0;

 protected:
  ~RaftListener() = default;
};

class RaftLoop {
 public:
  // The references outlive the loop.
  struct Parts {
    const MemberOptions& options;
    raft::NodeId id = raft::kNoNode;
    // Where the contexts of ReadIndex begin: no other member's, and no earlier run's, may be equal.
    uint64_t first_read_context = 1;
    base::Executor& executor;
    MemberLogStorage& storage;
    RaftInbox& inbox;
    LogWriter& writer;
    peer::Transport& transport;
    StateMachine& state;
    DbTrust& trust;
    ApplyLoop& apply;
    Snapshotter& snapshotter;
    Waiters& waiters;
    MemberStatus& status;
    MemberObserver& observer;
    std::function<void(const absl::Status&)> on_fatal;
  };
  RaftLoop(std::unique_ptr<raft::RawNode> node, Parts parts);

  // Before the executor runs. `listener` outlives its last task.
  void Start(RaftListener& listener);
  // After the executor has stopped: ends the calls that still wait.
  void FailAll(const absl::Status& status);

  // `done` is called once a read of applied state is linearizable, or with why not.
  void Read(StatusCallback done, ReadKind kind);
  void Step(raft::Message message, base::Duration arrived);
  void OnConfChangeApplied(const AppliedConfChange& applied);
  // The peers say that this member is no longer part of the cluster.
  void OnSelfRemoved() { router_.OnSelfRemoved(); }
  // When the oldest unfinished proposal or unconfirmed read began; Duration::max() if none.
  base::Duration OldestCall() const;

  // Whoever changes the node calls ScheduleRound.
  raft::RawNode& node() { return *node_; }
  void ScheduleRound();

 private:
  void Tick();
  void AssessFitness(base::Duration now);
  void CampaignIfAlone();
  void RunRound();
  void AdaptToWal(base::Duration now);
  void StepNode(raft::Message message);
  void ProcessReady();
  void Send(std::vector<raft::Message> messages);
  void Dispatch(raft::Ready ready);
  void SaveSnapshot(const raft::SnapshotPtr& snapshot, const raft::HardState& state);
  void OnWritten(LogAppend append, std::optional<base::Duration> sync_took);
  void StepOwn(raft::Message response);
  void TakeProposals();
  bool IsRivalThatYields(const raft::Message& message) const;
  bool IsMemoryFull() const;
  bool WasFollowedLately() const;
  bool IsOutOfQuorum() const;
  bool MayAddToWrites(const raft::Message& message) const;
  void HandOverCommitted(std::vector<raft::Entry> entries);
  void OnLeaderChange(raft::NodeId leader);
  void PublishSynced();
  void PublishStatus();
  base::Duration Now() const { return parts_.options.clock->Monotonic(); }
  bool failed() const { return parts_.status.failed; }

  const std::unique_ptr<raft::RawNode> node_;
  const Parts parts_;
  RaftListener* listener_ = nullptr;
  ProposalRouter router_;
  ReadIndexQueue reads_;
  FitnessMonitor fitness_;

  base::Duration next_tick_{};
  base::Duration role_since_{};
  bool round_scheduled_ = false;
  bool recheck_scheduled_ = false;
  bool wal_is_slow_ = false;
  bool applies_ahead_ = false;  // of the WAL
  raft::NodeId last_leader_ = raft::kNoNode;
  raft::Term last_led_term_ = node_->term();  // the last one with a known leader, or the start's
  // Raft's configuration was last set by a snapshot at this index, which covers earlier changes.
  raft::Index restored_index_ = 0;
  bool snapshot_is_disputed_ = false;  // as the last MsgSnap said
  size_t unapplied_conf_changes_ = 0;
  // The leader's request to take over, while raft may not campaign because of those changes.
  std::optional<raft::Message> deferred_take_over_;
  std::vector<ProposalPtr> taken_;  // scratch
};

}  // namespace member
