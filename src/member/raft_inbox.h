// The way into the raft loop from other threads: it turns requests into entries, bounds what waits
// for the loop, and posts to its executor. Thread-safe.
#pragma once

#include <atomic>
#include <cstdint>
#include <string_view>

#include "base/executor.h"
#include "base/ids.h"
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
            const MemberStatus& status);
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
  // Drops `message` when too many wait; raft sends again.
  void Step(raft::Message message);
  [[nodiscard]] bool StepQuietly(raft::Message message);

  // Runs `task` on the raft loop, followed by a round. Dropped once the member has failed.
  void Post(base::Executor::Task task);
  void PostAt(base::Duration due, base::Executor::Task task);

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
  const MemberStatus& status_;
  RaftLoop* loop_ = nullptr;
  base::IdGenerator ids_;
  // Posted, and not yet taken by the loop.
  std::atomic<uint64_t> proposal_bytes_{0};
  std::atomic<uint64_t> message_bytes_{0};
  std::atomic<uint64_t> messages_{0};
};

}  // namespace member
