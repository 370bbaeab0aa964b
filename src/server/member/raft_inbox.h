// The way into the raft loop from other threads: it turns requests into entries, bounds what waits
// for the loop, and posts to its executor. Thread-safe.
#pragma once

#include <atomic>
#include <cstdint>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "base/executor.h"
#include "base/ids.h"
#include "base/mutex.h"
#include "member/options.h"
#include "member/proposal.h"
#include "member/request.h"
#include "member/status.h"
#include "member/waiters.h"
#include "raft/types.h"

namespace member {

class RaftLoop;

class RaftInbox {
 public:
  // The references outlive the inbox.
  RaftInbox(const MemberOptions& options, raft::NodeId self, base::Executor& executor,
            base::Executor& wal, const MemberStatus& status);
  // Before the executor runs.
  void Connect(RaftLoop& loop) { loop_ = &loop; }

  uint64_t NextRequestId() { return ids_.Next(); }

  // Each proposal gets its result, or why it was refused, exactly once.
  void Propose(RequestKind kind, std::string_view message, ProposalPtr proposal);
  // See base::Executor::PostQuietly.
  [[nodiscard]] bool ProposeQuietly(RequestKind kind, std::string_view message,
                                    ProposalPtr proposal);
  // Sets the id of `change`. The result has no body.
  void ProposeConfChange(raft::ConfChange change, ProposalPtr proposal);

  // See RaftLoop::Read.
  void Read(StatusCallback done);
  [[nodiscard]] bool ReadQuietly(StatusCallback done);
  void ReadAsLeader(StatusCallback done, ReadKind kind);
  // Drops `message` when too many wait; raft sends again.
  void Step(raft::Message message);
  [[nodiscard]] bool StepQuietly(raft::Message message);

  // Runs `task` on the raft loop, followed by a round. Dropped once the member has failed.
  void Post(base::Executor::Task task);
  void PostAt(base::Duration due, base::Executor::Task task);
  // Post from the WAL's executor, whose thread then runs the round if the loop is idle.
  void PostAndRun(base::Executor::Task task);

  // What a quiet poster owes: a round. True: it owes another call, or one of Wake.
  [[nodiscard]] bool RunIfIdle() { return executor_.RunIfIdle(); }
  // The same for a thread that may hang. It then does the round's sync too, outside of the loop.
  [[nodiscard]] bool RunAndSyncIfIdle(absl::FunctionRef<void()> before_sync);
  void Wake();

  // --- the raft loop ---
  // Posts to the WAL's executor. A short write is left to this round's thread, if that may hang.
  void PostWrite(base::Executor::Task write, bool is_short);
  // Wakes the WAL's thread for a write that was so left: an I/O thread may be busy for seconds.
  void HurryWrite();
  // While it is, no poster is left a round or a sync: its thread may be in a sync, or get into one.
  void SetWalIsSlow(bool slow) { wal_is_slow_ = slow; }
  // Moves the proposals that have come into `proposals`, which must be empty.
  void TakeProposals(std::vector<ProposalPtr>* proposals);
  // Until the next TakeProposals, a proposal leads to no round.
  void PauseProposals();
  // After the executor has stopped: ends the proposals that are here, and all later ones.
  void Close();

 private:
  // False when `proposal` was completed with an error instead.
  bool Wrap(RequestKind kind, std::string_view message, Proposal& proposal);
  bool Enqueue(ProposalPtr proposal, bool quietly);
  bool Enqueue(StatusCallback read, bool quietly);
  bool Enqueue(raft::Message message, bool quietly);
  bool Submit(base::Executor::Task task, bool quietly);
  base::Executor::Task WithRound(base::Executor::Task task);

  const MemberOptions& options_;
  base::Executor& executor_;
  base::Executor& wal_;
  const MemberStatus& status_;
  RaftLoop* loop_ = nullptr;
  base::IdGenerator ids_;
  bool write_left_to_poster_ = false;  // raft loop
  std::atomic<bool> wal_is_slow_{false};
  // Posted, and not yet taken by the loop.
  std::atomic<uint64_t> proposal_bytes_{0};
  std::atomic<uint64_t> message_bytes_{0};
  std::atomic<uint64_t> messages_{0};

  base::Mutex mutex_;
  std::vector<ProposalPtr> proposals_ ABSL_GUARDED_BY(mutex_);
  bool paused_ ABSL_GUARDED_BY(mutex_) = false;
  bool closed_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace member
