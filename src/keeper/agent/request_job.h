// Both ends of requests.h, for a ClusterAgent. Blocking.
#pragma once

#include <optional>

#include "absl/status/statusor.h"
#include "agent/cluster_agent.h"

namespace agent {

// Adds a job that serves other processes' requests while the agent owns the state directory.
void ServeRequests(ClusterAgent& agent);

// The agent becomes the owner, and nothing is returned; or the daemon is the owner, and its result
// is returned. Errors: the daemon's; Unavailable after `timeout`.
absl::StatusOr<std::optional<BackupResult>> OwnOrRequestSnapshot(ClusterAgent& agent,
                                                                 base::Duration timeout);
absl::StatusOr<std::optional<BundleResult>> OwnOrRequestBundle(ClusterAgent& agent,
                                                               base::Duration timeout);

}  // namespace agent
