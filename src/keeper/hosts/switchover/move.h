// The step that moves one member. A kubelet takes its time, so a member that serves after its
// manifest has changed may still be the old one, about to be stopped; going on then would take two
// members down. So the host notes the old process, and the step waits for another. It also notes
// what puts the member back, where a later run from any machine finds it. Pure, thread-safe.
#pragma once

#include "engine/plan.h"
#include "switchover/members.h"
#include "switchover/target.h"

namespace switchover {

// Waits until the others serve, hands the leadership to `heir` if this member has it, makes the
// change, and waits for `target`, for equal data and for the host's API server. Its undoing puts
// the member back. `from` is the version of etcd that the member had. The nodes outlive the step.
engine::Step MoveStep(const Change& change, const Server& target, Version from, Nodes nodes,
                      const engine::Node* heir);

}  // namespace switchover
