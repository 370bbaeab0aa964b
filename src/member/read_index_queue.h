// Linearizable reads that wait for the leader to confirm a commit index. All that wait share one
// ReadIndex request. It is repeated in case it was lost, and the response to any request serves
// every read that came before that request, however late the response is. Consensus thread.
#pragma once

#include <cstdint>
#include <deque>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "base/clock.h"
#include "member/apply_loop.h"
#include "raft/raw_node.h"

namespace member {

class ReadIndexQueue {
 public:
  using Done = absl::AnyInvocable<void(const absl::Status&)>;

  // Requests are numbered from `first_context` on; no other member, and no earlier run of this
  // one, may use the same numbers. The references outlive the queue.
  ReadIndexQueue(raft::RawNode& node, ApplyLoop& apply, uint64_t first_context,
                 base::Duration timeout);

  // Each `done` is called once the confirmed index is applied, or with an error.
  void Add(std::vector<Done> reads, base::Duration now);
  void OnConfirmed(const std::vector<raft::ReadState>& states, base::Duration now);
  // Sends a request if reads are waiting: there is a new leader, say.
  void Request(base::Duration now);
  void Tick(base::Duration now);
  void FailAll(const absl::Status& status);

 private:
  struct Read {
    uint64_t context = 0;  // of the first request that was sent after it came
    base::Duration since{};
    Done done;
  };

  void RequestUnlessInFlight(base::Duration now);

  raft::RawNode& node_;
  ApplyLoop& apply_;
  const base::Duration timeout_;
  std::deque<Read> reads_;  // oldest first
  uint64_t next_context_;
  base::Duration requested_{};
};

}  // namespace member
