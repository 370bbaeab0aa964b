// Checks membership changes as etcd does and proposes them. On the leader, it also promotes the
// learners that were added in place of voters.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "cluster/membership.h"
#include "member/controllers/controller.h"

namespace member {

class Reconfig final : public Controller {
 public:
  explicit Reconfig(const ControllerContext& context) : context_(context) {}

  void Tick(base::Duration now) override;

  // Any thread. See the methods of Member with these names.
  uint64_t AddMember(std::vector<std::string> peer_urls, bool learner, ProposalPtr proposal);
  void RemoveMember(uint64_t id, ProposalPtr proposal);
  void UpdateMember(uint64_t id, std::vector<std::string> peer_urls, ProposalPtr proposal);
  void PromoteMember(uint64_t id, ProposalPtr proposal);
  // The checks of --strict-reconfig-check once more, for a change that has had to wait.
  absl::Status CheckChange(const raft::ConfChange& change) const;

 private:
  // Those checks; OK without the flag.
  absl::Status CheckAddition(bool learner) const;
  absl::Status CheckRemoval(uint64_t id) const;
  absl::Status CheckPromotion() const;
  void ProposeChange(raft::ConfChangeType type, const cluster::ChangeContext& change,
                     ProposalPtr proposal, bool view_is_current = false);
  void ProposePromotion(uint64_t id, ProposalPtr proposal);
  bool IsConnected(uint64_t id, base::Duration at_least) const;
  size_t ConnectedVoters(base::Duration at_least) const;
  bool IsCaughtUp(uint64_t id) const;
  cluster::Membership::ViewPtr membership() const { return context_.state.membership().view(); }

  const ControllerContext& context_;
  base::Duration next_promotion_ = base::Duration::min();
};

}  // namespace member
