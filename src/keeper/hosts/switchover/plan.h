// Moving a cluster to another server by hand takes two dozen commands on live manifests, in an
// order that matters: followers before the leader, the downgrade before the first etcd 3.6,
// kubeadm's configuration at the end. This plans what is left of such a move, from the hosts as
// they are. A pure function, thread-safe.
#pragma once

#include "absl/status/statusor.h"
#include "engine/plan.h"
#include "engine/survey.h"
#include "switchover/seen.h"
#include "switchover/target.h"

namespace switchover {

struct Switch {
  engine::Plan plan;  // its steps refer to the survey
  Server target;      // empty if the plan is only by hand
};

// The survey has the facts of FactsScript(). An error is one line, and says what to do.
absl::StatusOr<Switch> PlanSwitch(const Request& request, const engine::Survey& survey,
                                  const Seen& seen);

}  // namespace switchover
