// Puts the daemon's verdict into the stores (repository/verdicts.h), for `report`, for readers that
// cannot reach the cluster, and for the other keepers.
#pragma once

#include <atomic>
#include <functional>

#include "absl/status/statusor.h"
#include "agent/cluster_agent.h"

namespace service {

// One job notes the verdict. Each store has its own to deliver it and to watch for records, so that
// one that hangs delays nothing else. `stopping` outlives them. The result notes the verdict at
// once. Call it last before `stopping` is set, so that the record lasts until the stop.
absl::StatusOr<std::function<void()>> AddVerdictJobs(agent::ClusterAgent& keeper,
                                                     const std::atomic<bool>& stopping);

}  // namespace service
