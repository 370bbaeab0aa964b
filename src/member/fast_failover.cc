#include "member/fast_failover.h"

#include <algorithm>
#include <iterator>
#include <vector>

#include "base/bytes.h"
#include "base/log.h"

namespace member {

void FastFailover::OnPeerDown(raft::NodeId id, base::Duration now) {
  if (id != node_.lead() || node_.role() != raft::Role::kFollower) return;
  std::vector<raft::NodeId> voters = node_.conf_state().voters;
  std::erase(voters, id);
  if (voters.size() < 2 || !node_.ForgetLeader().ok()) return;  // one alone has no quorum
  LOG_WARN("the leader refuses connections; starting an election early",
           {"leader-member-id", base::IdToHex(id)});

  const auto rank = std::count_if(voters.begin(), voters.end(),
                                  [this](raft::NodeId voter) { return voter < options_.self; });
  // Half a turn lets the others notice too.
  due_ = now + options_.turn / 2 + rank * options_.turn;
  round_ = std::ssize(voters) * options_.turn;
  give_up_ = now + options_.patience;
  term_ = node_.term();
}

void FastFailover::Run(base::Duration now) {
  if (now < due_) return;
  // In a later term an election is under way, which another campaign would only disturb.
  if (node_.lead() != raft::kNoNode || node_.term() != term_ || now > give_up_) {
    due_ = base::Duration::max();
    return;
  }
  node_.Campaign();
  due_ = now + round_;
}

}  // namespace member
