#include "member/controllers/controllers.h"

#include <initializer_list>

namespace member {

void Controllers::OnTick(base::Duration now) {
  for (Controller* controller : std::initializer_list<Controller*>{
           &publisher, &version_monitor, &lease_expiry, &compactor, &no_space, &reconfig,
           &leader_transfer, &failure_detector, &leader_probe, &snapshot_backoff}) {
    controller->Tick(now);
  }
}

void Controllers::OnSoftState(const raft::SoftState& state) {
  const bool leads = state.role == raft::Role::kLeader;
  lease_expiry.OnRole(state.role);
  // A new cluster should know its version by the time that its members are ready. A read ends when
  // the first entry of this term is applied.
  if (leads && context.state.membership().view()->cluster_version.empty()) {
    context.raft.Read([this](const absl::Status& read) {
      if (read.ok()) context.raft.Post([this] { version_monitor.Tick(context.Now()); });
    });
  }
}

}  // namespace member
