// Limits the bytes of a member's large writes that are proposed and not yet applied, so that a
// small write never queues behind many of them. It only delays, and gives way before it would make
// a write fail. Raft loop. See docs/decisions/0096-small-writes-overtake-large-ones.md.
#pragma once

#include <cstdint>
#include <vector>

#include "base/clock.h"
#include "member/proposal.h"
#include "member/waiters.h"

namespace member {

class BulkBudget {
 public:
  struct Options {
    uint64_t write_bytes_min = 0;  // of a large write
    uint64_t held_bytes_max = 0;   // the router's, beyond which it refuses proposals
    base::Duration request_timeout{};
  };
  explicit BulkBudget(const Options& options) : options_(options) {}

  // Learns how long this member's writes take to commit. Call it in each round, before a pass.
  void Observe(const Waiters& waiters, base::Duration now);
  // Begins a pass over `held`, which are in the order of their arrival.
  void BeginPass(const std::vector<ProposalPtr>& held, const Waiters& waiters, base::Duration now);
  // Whether the next proposal of the pass may go. If so, it must be added to the waiters.
  bool Admit(Proposal& proposal, base::Duration now);
  // A write of the last pass has to wait.
  bool exhausted() const { return exhausted_; }

 private:
  struct Admitted {
    uint64_t request_id = 0;
    uint64_t bytes = 0;
    base::Duration at{};
  };
  bool HasToWait(const Proposal& proposal, base::Duration now) const;

  const Options options_;
  std::vector<Admitted> in_flight_;  // oldest first
  uint64_t in_flight_bytes_ = 0;
  base::Duration last_flight_{};  // of a large write that others waited for
  uint64_t held_bytes_ = 0;
  bool exhausted_ = false;

  Admitted timed_;  // one write of any size at a time
  base::Duration timed_for_{};
  // The shortest of late. It does not age while large writes wait, since they lengthen all others.
  base::Duration commit_time_{};
  base::Duration commit_time_until_ = base::Duration::min();
};

}  // namespace member
