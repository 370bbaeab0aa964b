#include "member/controllers/controllers.h"

#include <initializer_list>

#include "base/bytes.h"
#include "base/log.h"

namespace member {

void Controllers::OnTick(base::Duration now) {
  for (Controller* controller : std::initializer_list<Controller*>{
           &publisher, &version_monitor, &lease_expiry, &compactor, &no_space, &reconfig,
           &leader_transfer, &failure_detector, &snapshot_backoff}) {
    controller->Tick(now);
  }
  if (slow_disk_.has_samples()) HandOverIfDiskIsSlow(now);
}

void Controllers::OnSoftState(const raft::SoftState& state) {
  const bool leads = state.role == raft::Role::kLeader;
  lease_expiry.OnRole(state.role);
  slow_disk_.OnRole(leads, context.Now());
  // A new cluster should know its version by the time that its members are ready. A read ends when
  // the first entry of this term is applied.
  if (leads && context.state.membership().view()->cluster_version.empty()) {
    context.raft.Read([this](const absl::Status& read) {
      if (read.ok()) context.raft.Post([this] { version_monitor.Tick(context.Now()); });
    });
  }
}

void Controllers::HandOverIfDiskIsSlow(base::Duration now) {
  const auto successor = slow_disk_.Decide(context.node.conf_state().voters, now);
  if (!successor.has_value() || context.node.lead_transferee() != raft::kNoNode) return;
  LOG_WARN("transferring leadership: WAL syncs on this member stay slower than on the others",
           {"local-member-id", base::IdToHex(context.id)},
           {"transferee-member-id", base::IdToHex(*successor)});
  leader_transfer.Move(*successor, [](const absl::Status& moved) {
    if (!moved.ok()) LOG_WARN("leadership transfer failed", {"error", moved});
  });
}

}  // namespace member
