// Starts an election before the election timeout when waiting is pointless.
//
// The leader's process has ended, or LeaderProbe has found it silent: followers forget it, which
// lets them grant pre-votes, and the fit ones campaign in turn, since the first may have the
// shorter log. One member's wrong suspicion deposes nobody, because a quorum must grant the
// pre-vote; so this needs pre-vote, and a quorum of Engram members.
//
// This member has just started, reaches its peers and knows no leader: most of its first election
// timeout is skipped (--initial-election-tick-advance).
#pragma once

#include <cstdint>

#include "member/controllers/controller.h"
#include "member/controllers/lease_expiry.h"

namespace member {

class FailureDetector final : public Controller {
 public:
  FailureDetector(const ControllerContext& context, LeaseExpiry& leases);

  void Tick(base::Duration now) override;
  // The connections to `id` broke, and its port refuses new ones.
  void OnPeerDown(raft::NodeId id);
  // A quorum has heard nothing from the leader; this member for `silence`.
  void OnLeaderSilent(base::Duration silence);

 private:
  struct Suspicion {
    uint64_t number = 0;
    raft::Term term = 0;     // of the leader that is down
    base::Duration round{};  // one turn for each voter that is left
    base::Duration give_up{};
  };

  // False if no early election is possible.
  bool GiveUpLeader(LeaderFailure failure);
  void CampaignAt(base::Duration due, const Suspicion& suspicion);

  const ControllerContext& context_;
  LeaseExpiry& leases_;
  uint64_t suspicions_ = 0;  // only the last one leads to campaigns
  base::Duration advance_until_;
};

}  // namespace member
