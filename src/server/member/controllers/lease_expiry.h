// The leader's duties for leases: it takes them over, revokes the expired ones, and writes
// checkpoints of the remaining TTLs to the log. docs/decisions/0026 has the reasons.
#pragma once

#include "member/controllers/controller.h"

namespace member {

class LeaseExpiry final : public Controller {
 public:
  explicit LeaseExpiry(const ControllerContext& context) : context_(context) {}

  void Tick(base::Duration now) override;
  // The role or the leader has changed.
  void OnRole(raft::Role role);
  // The next election may begin before the election timeout.
  void OnLeaderGivenUp() { early_election_ = true; }

 private:
  void PromoteOnceApplied();
  void RevokeExpired();
  void WriteCheckpoints();
  void ProposeAsLeader(RequestKind kind, const google::protobuf::MessageLite& request,
                       CallbackProposal::Fn done = nullptr, raft::Index expired_at_index = 0);

  const ControllerContext& context_;
  raft::Term promoted_term_ = 0;
  bool early_election_ = false;  // the last leader was given up before the election timeout
  bool revoking_ = false;        // a full batch is on its way, and the next one follows it
  base::Duration last_tick_{};
  base::Duration next_round_ = base::Duration::min();
};

}  // namespace member
