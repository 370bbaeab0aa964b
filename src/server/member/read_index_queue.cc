#include "member/read_index_queue.h"

#include <string>
#include <utility>

#include "base/bytes.h"
#include "member/errors.h"

namespace member {
namespace {
constexpr base::Duration kReadRetry = std::chrono::milliseconds(500);
}  // namespace

ReadIndexQueue::ReadIndexQueue(raft::RawNode& node, Waiters& waiters, MemberObserver& observer,
                               uint64_t first_context, base::Duration timeout)
    : node_(node),
      waiters_(waiters),
      observer_(observer),
      timeout_(timeout),
      next_context_(first_context) {}

void ReadIndexQueue::Add(StatusCallback done, ReadKind kind, base::Duration now) {
  reads_.push_back({.context = next_context_, .since = now, .kind = kind, .done = std::move(done)});
}

void ReadIndexQueue::Flush(base::Duration now) {
  if (!reads_.empty() && reads_.front().context == next_context_) Request(now);
}

void ReadIndexQueue::Request(base::Duration now) {
  if (reads_.empty()) return;
  std::string context(8, '\0');
  base::StoreBe64(context.data(), next_context_++);
  requested_ = now;
  node_.ReadIndex(raft::Buffer::Own(std::move(context)));
}

void ReadIndexQueue::OnConfirmed(const std::vector<raft::ReadState>& states, base::Duration now) {
  for (const raft::ReadState& state : states) {
    if (state.context.size() != 8) continue;
    const uint64_t context = base::LoadBe64(state.context.view().data());
    if (context >= next_context_) continue;  // not a request of this run
    for (; !reads_.empty() && reads_.front().context <= context; reads_.pop_front()) {
      Read& read = reads_.front();
      if (read.kind == ReadKind::kAsLeader) followed_after_ = read.since;
      waiters_.WhenApplied(state.index, read.since + timeout_, read.kind, std::move(read.done));
    }
  }
  Flush(now);
}

void ReadIndexQueue::Tick(base::Duration now) {
  for (StatusCallback& done : waiters_.TakeOverdueReads(now)) done(TimeoutError());
  if (!reads_.empty() && now - reads_.front().since > timeout_)
    observer_.OnReadIndexFailed(/*timed_out=*/true);
  for (; !reads_.empty() && now - reads_.front().since > timeout_; reads_.pop_front())
    reads_.front().done(TimeoutError());
  Flush(now);
  if (now - requested_ > kReadRetry) Request(now);
}

void ReadIndexQueue::FailAfter(raft::Index index, const absl::Status& status) {
  if (!reads_.empty()) observer_.OnReadIndexFailed(/*timed_out=*/false);
  for (Read& read : std::exchange(reads_, {})) read.done(status);
  for (StatusCallback& done : waiters_.TakeReadsAfter(index)) done(status);
}

void ReadIndexQueue::FailLeaderReads() {
  followed_after_.reset();
  for (Read& read : std::exchange(reads_, {})) {
    if (read.kind == ReadKind::kAsLeader) {
      read.done(LeaderChangedError());
    } else {
      reads_.push_back(std::move(read));
    }
  }
  for (StatusCallback& done : waiters_.TakeLeaderReads()) done(LeaderChangedError());
}

}  // namespace member
