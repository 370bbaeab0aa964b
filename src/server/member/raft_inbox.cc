#include "member/raft_inbox.h"

#include <string>
#include <tuple>
#include <utility>

#include "base/limit.h"
#include "member/errors.h"
#include "member/pending_reply.h"
#include "member/raft_loop.h"
#include "member/strict_wire.h"
#include "proto/internal.pb.h"
#include "raft/codec.h"

namespace member {
namespace {

constexpr uint64_t kQueuedMessagesMax = 4096;
constexpr uint64_t kQueuedMessageBytesMax = 256 << 20;
constexpr int kRoundsAfterASyncMax = 3;

// This thread is inside RunAndSyncIfIdle.
thread_local bool t_runs_wal = false;

}  // namespace

RaftInbox::RaftInbox(const MemberOptions& options, raft::NodeId self, base::Executor& executor,
                     base::Executor& wal, const MemberStatus& status)
    : options_(options),
      executor_(executor),
      wal_(wal),
      status_(status),
      ids_(self, options.clock->Wall()) {}

void RaftInbox::Propose(RequestKind kind, std::string_view message, ProposalPtr proposal) {
  if (Wrap(kind, message, *proposal)) Enqueue(std::move(proposal), /*quietly=*/false);
}

bool RaftInbox::ProposeQuietly(RequestKind kind, std::string_view message, ProposalPtr proposal) {
  return Wrap(kind, message, *proposal) && Enqueue(std::move(proposal), /*quietly=*/true);
}

void RaftInbox::ProposeConfChange(raft::ConfChange change, ProposalPtr proposal) {
  change.id = proposal->request_id = NextRequestId();
  std::string data;
  raft::EncodeConfChange(change, &data);
  proposal->type = raft::EntryType::kConfChange;
  proposal->data = raft::Buffer::Own(std::move(data));
  Enqueue(std::move(proposal), /*quietly=*/false);
}

bool RaftInbox::Wrap(RequestKind kind, std::string_view message, Proposal& proposal) {
  proposal.request_id = NextRequestId();
  std::string entry = EncodeRequest(kind, message, proposal.request_id, proposal.identity.user,
                                    proposal.identity.revision);
  if (entry.size() > options_.max_request_bytes) {
    base::LimitReached(base::Limit::kRequestBytes);
    proposal.Done({.status = RequestTooLargeError()});
    return false;
  }
  if (!ParsesInGo(*etcdserverpb::InternalRaftRequest::descriptor(), entry)) {
    proposal.Done({.status = MalformedRequestError()});
    return false;
  }
  proposal.data = raft::Buffer::Own(std::move(entry));
  return true;
}

bool RaftInbox::Enqueue(ProposalPtr proposal, bool quietly) {
  const bool full = proposal_bytes_ > options_.proposal_queue_bytes_max;
  if (full) base::LimitReached(base::Limit::kProposalQueueBytes);
  const uint64_t committed = status_.committed_index;
  if (full || committed > status_.applied_index + kUnappliedEntriesMax) {
    proposal->Done({.status = TooManyRequestsError()});
    return false;
  }

  proposal->started = options_.clock->Monotonic();
  bool paused = false;
  {
    const base::MutexLock lock(mutex_);
    if (!closed_) {
      proposal_bytes_ += proposal->data.size();
      proposals_.push_back(std::exchange(proposal, nullptr));
    }
    paused = paused_;
  }
  if (proposal != nullptr) proposal->Done({.status = StoppedError()});
  if (proposal != nullptr || paused) return false;
  return Submit([this] { loop_->ScheduleRound(); }, quietly);
}

void RaftInbox::TakeProposals(std::vector<ProposalPtr>* proposals) {
  const base::MutexLock lock(mutex_);
  proposals->swap(proposals_);  // both keep their capacity
  proposal_bytes_ = 0;
  paused_ = false;
}

void RaftInbox::PauseProposals() {
  const base::MutexLock lock(mutex_);
  paused_ = true;
}

void RaftInbox::Close() {
  {
    const base::MutexLock lock(mutex_);
    closed_ = true;
  }
  std::vector<ProposalPtr> left;
  TakeProposals(&left);
  for (const ProposalPtr& proposal : left) proposal->Done({.status = StoppedError()});
}

void RaftInbox::Read(StatusCallback done) { Enqueue(std::move(done), /*quietly=*/false); }

bool RaftInbox::ReadQuietly(StatusCallback done) {
  return Enqueue(std::move(done), /*quietly=*/true);
}

void RaftInbox::ReadAsLeader(StatusCallback done, ReadKind kind) {
  executor_.Post([this, kind, reply = PendingReply<StatusCallback>(std::move(done))]() mutable {
    loop_->Read(reply.Take(), kind);
  });
}

bool RaftInbox::Enqueue(StatusCallback read, bool quietly) {
  auto task = [this, reply = PendingReply<StatusCallback>(std::move(read))]() mutable {
    loop_->Read(reply.Take(), ReadKind::kOnAnyMember);
  };
  return Submit(std::move(task), quietly);
}

void RaftInbox::Step(raft::Message message) { Enqueue(std::move(message), /*quietly=*/false); }

bool RaftInbox::StepQuietly(raft::Message message) {
  return Enqueue(std::move(message), /*quietly=*/true);
}

bool RaftInbox::Enqueue(raft::Message message, bool quietly) {
  if (messages_ >= kQueuedMessagesMax || message_bytes_ > kQueuedMessageBytesMax) return false;
  uint64_t bytes = sizeof message;
  for (const raft::Entry& entry : message.entries) bytes += sizeof entry + entry.data.size();
  ++messages_;
  message_bytes_ += bytes;
  auto task = [this, bytes, arrived = options_.clock->Monotonic(),
               received = std::move(message)]() mutable {
    --messages_;
    message_bytes_ -= bytes;
    loop_->Step(std::move(received), arrived);
  };
  return Submit(std::move(task), quietly);
}

bool RaftInbox::Submit(base::Executor::Task task, bool quietly) {
  if (quietly && !wal_is_slow_) return executor_.PostQuietly(std::move(task));
  executor_.Post(std::move(task));
  return false;
}

void RaftInbox::Post(base::Executor::Task task) { executor_.Post(WithRound(std::move(task))); }

void RaftInbox::PostAt(base::Duration due, base::Executor::Task task) {
  executor_.PostAt(due, WithRound(std::move(task)));
}

void RaftInbox::PostAndRun(base::Executor::Task task) {
  // Whoever else owes the call may be this very thread, which has waited for the disk since.
  std::ignore = executor_.PostQuietly(WithRound(std::move(task)));
  for (int round = 0; round < kRoundsAfterASyncMax; ++round) {
    if (!executor_.RunIfIdle()) return;
  }
  executor_.Post([] {});
}

bool RaftInbox::RunAndSyncIfIdle(absl::FunctionRef<void()> before_sync) {
  const bool outer = std::exchange(t_runs_wal, true);  // the simulator's calls nest
  const bool more_rounds = executor_.RunIfIdle();
  before_sync();
  const bool more_syncs = wal_.RunIfIdle();
  t_runs_wal = outer;
  return more_rounds || more_syncs;
}

void RaftInbox::Wake() {
  executor_.Post([] {});
  wal_.Post([] {});
}

void RaftInbox::PostWrite(base::Executor::Task write, bool is_short) {
  write_left_to_poster_ = is_short && t_runs_wal && !wal_is_slow_;
  if (!write_left_to_poster_) return wal_.Post(std::move(write));
  std::ignore = wal_.PostQuietly(std::move(write));  // RunAndSyncIfIdle makes the call
}

void RaftInbox::HurryWrite() {
  if (std::exchange(write_left_to_poster_, false)) wal_.Post([] {});
}

base::Executor::Task RaftInbox::WithRound(base::Executor::Task task) {
  return [this, run = std::move(task)]() mutable {
    if (status_.failed) return;
    run();
    loop_->ScheduleRound();
  };
}

}  // namespace member
