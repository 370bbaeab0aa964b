// The steps of a switch that concern the whole cluster, and no single host. Pure functions,
// thread-safe. The nodes outlive the steps.
#pragma once

#include "engine/plan.h"
#include "switchover/kubeadm_config.h"
#include "switchover/members.h"

namespace switchover {

// Before the first change, so that the target is not blamed for an earlier difference.
engine::Step CompareStep(Nodes nodes);

// Makes the members' data fit for etcd `series`.
engine::Step DowngradeStep(Nodes nodes, Version series);
engine::Step CancelDowngradeStep(Nodes nodes);

// Through the API server of that node. A cluster without the ConfigMap needs no change.
engine::Step KubeadmStep(const engine::Node& node, const KubeadmWish& wish);

// Every member runs `target` and takes a write, the hashes are equal, the API servers are ready,
// and the cluster has the target's version.
engine::Step FinalCheckStep(Nodes nodes, const Server& target);

// What to do where this program changes nothing.
std::vector<engine::Step> StepsByHand(const std::vector<std::string>& members, bool to_etcd,
                                      const std::string& cluster);

}  // namespace switchover
