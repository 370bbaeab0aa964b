// Keeps a follower that failed to take a snapshot, because its disk is full for example, from being
// sent the whole db again at once. Raft sends no other snapshot until it is told of the failure, so
// that report is delayed by a second. Heartbeats go on meanwhile.
#pragma once

#include <map>

#include "member/controllers/controller.h"

namespace member {

class SnapshotBackoff final : public Controller {
 public:
  explicit SnapshotBackoff(const ControllerContext& context) : context_(context) {}

  void Tick(base::Duration now) override;
  void OnSnapshotSent(raft::NodeId to, bool ok);

 private:
  struct Failure {
    base::Duration report_at = base::Duration::max();
    raft::Term term = 0;
  };

  const ControllerContext& context_;
  std::map<raft::NodeId, Failure> failures_;  // the last of each follower, until a success
};

}  // namespace member
