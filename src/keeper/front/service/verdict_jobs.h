// Puts the daemon's verdict into the stores (repository/verdicts.h), for `report`, for readers that
// cannot reach the cluster, and for the other keepers.
#pragma once

#include <atomic>

#include "absl/status/status.h"
#include "agent/cluster_agent.h"

namespace service {

// One job notes the verdict, and one for each store delivers it, so that a store that hangs delays
// nothing else. `stopping` outlives them.
absl::Status AddVerdictJobs(agent::ClusterAgent& keeper, const std::atomic<bool>& stopping);

}  // namespace service
