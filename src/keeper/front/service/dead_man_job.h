// Calls a cluster's heartbeat URL every 45 s while the cluster is protected, so that a receiver
// outside the cluster notices when it is not, or when the keeper has died. Calls that fail are a
// risk: nobody might be told.
#pragma once

#include <atomic>

#include "agent/cluster_agent.h"
#include "agent/scheduler.h"

namespace service {

// The arguments outlive the job. Like every job it has its own thread, so a receiver that hangs
// delays nothing.
agent::Job DeadManJob(agent::ClusterAgent& keeper, const std::atomic<bool>& stopping);

}  // namespace service
