// On the leader, revokes expired leases and writes checkpoints of the remaining TTLs to the log.
#pragma once

#include "member/controllers/controller.h"

namespace member {

class LeaseExpiry final : public Controller {
 public:
  explicit LeaseExpiry(const ControllerContext& context) : context_(context) {}

  void Tick(base::Duration now) override;
  void OnRole(raft::Role role);

 private:
  void ProposeAsLeader(RequestKind kind, const google::protobuf::MessageLite& request);

  const ControllerContext& context_;
  base::Duration next_round_ = base::Duration::min();
};

}  // namespace member
