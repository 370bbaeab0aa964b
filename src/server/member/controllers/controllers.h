// All controllers of a member, and which of them hears of what from the raft loop.
#pragma once

#include <functional>
#include <utility>

#include "member/controllers/compactor.h"
#include "member/controllers/controller.h"
#include "member/controllers/failure_detector.h"
#include "member/controllers/leader_probe.h"
#include "member/controllers/leader_transfer.h"
#include "member/controllers/lease_expiry.h"
#include "member/controllers/no_space.h"
#include "member/controllers/publisher.h"
#include "member/controllers/reconfig.h"
#include "member/controllers/snapshot_backoff.h"
#include "member/controllers/version_monitor.h"
#include "member/raft_loop.h"

namespace member {

class Controllers final : public RaftListener {
 public:
  // `on_membership` is called on the raft loop after each configuration change.
  Controllers(const ControllerContext& shared, std::function<void()> on_membership)
      : context(shared), on_membership_(std::move(on_membership)) {}
  Controllers(const Controllers&) = delete;
  Controllers& operator=(const Controllers&) = delete;

  void OnTick(base::Duration now) override;
  void OnSoftState(const raft::SoftState& state) override;
  void OnMessage(const raft::Message& message, base::Duration arrived) override {
    leader_probe.OnMessage(message, arrived);
  }
  void OnConfChange() override { on_membership_(); }
  absl::Status CheckChange(const raft::ConfChange& change) override {
    return reconfig.CheckChange(change);
  }
  void OnFollowerFitness(raft::NodeId id, Fitness fitness) override {
    leader_transfer.OnFollowerFitness(id, fitness);
  }
  raft::NodeId ChooseSuccessor() override { return BestSuccessor(leader_transfer.Successors()); }
  bool IsReady() const override { return publisher.ready(); }

  const ControllerContext context;
  Publisher publisher{context};
  VersionMonitor version_monitor{context};
  LeaseExpiry lease_expiry{context};
  Compactor compactor{context};
  NoSpaceAlarm no_space{context};
  Reconfig reconfig{context};
  LeaderTransfer leader_transfer{context};
  FailureDetector failure_detector{context, lease_expiry};
  LeaderProbe leader_probe{context, failure_detector};
  SnapshotBackoff snapshot_backoff{context};

 private:
  const std::function<void()> on_membership_;
};

}  // namespace member
