// Linearizable reads that wait for the leader to confirm a commit index. All that wait share one
// ReadIndex request. It is repeated in case it was lost, and the response to any request serves
// every read that came before that request, however late the response is. Raft loop.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "absl/status/status.h"
#include "base/clock.h"
#include "member/observer.h"
#include "member/waiters.h"
#include "raft/raw_node.h"

namespace member {

class ReadIndexQueue {
 public:
  // Requests are numbered from `first_context` on; no other member, and no earlier run of this
  // one, may use the same numbers. The references outlive the queue.
  ReadIndexQueue(raft::RawNode& node, Waiters& waiters, MemberObserver& observer,
                 uint64_t first_context, base::Duration timeout);

  // `done` is called once the confirmed index is applied, or with an error. Flush must follow.
  void Add(StatusCallback done, ReadKind kind, base::Duration now);
  // Sends a request if reads are waiting and none is in flight.
  void Flush(base::Duration now);
  void OnConfirmed(const std::vector<raft::ReadState>& states, base::Duration now);
  // Sends a request if reads are waiting: there is a new leader, say.
  void Request(base::Duration now);
  void Tick(base::Duration now);
  // Ends the reads that are not confirmed yet, or wait for an entry after `index`.
  void FailAfter(raft::Index index, const absl::Status& status);
  // Ends all of ReadKind::kAsLeader.
  void FailLeaderReads();
  // When the oldest read came that is not confirmed; Duration::max() if there is none.
  base::Duration oldest() const {
    return reads_.empty() ? base::Duration::max() : reads_.front().since;
  }
  // A quorum has followed this member at some time after this, and it has led ever since.
  std::optional<base::Duration> followed_after() const { return followed_after_; }

 private:
  struct Read {
    uint64_t context = 0;  // of the first request that was sent after it came
    base::Duration since{};
    ReadKind kind = ReadKind::kOnAnyMember;
    StatusCallback done;
  };

  raft::RawNode& node_;
  Waiters& waiters_;
  MemberObserver& observer_;
  const base::Duration timeout_;
  std::deque<Read> reads_;  // oldest first
  uint64_t next_context_;
  base::Duration requested_{};
  std::optional<base::Duration> followed_after_;
};

}  // namespace member
