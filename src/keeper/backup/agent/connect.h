// Connects to a cluster that the configuration names. Blocking; any thread.
#pragma once

#include <memory>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "capture/cluster.h"
#include "client/client.h"
#include "config/config.h"
#include "repository/setup.h"

namespace agent {

absl::StatusOr<std::unique_ptr<capture::Cluster>> OpenCluster(repository::Environment env,
                                                              const config::Cluster& cluster);

// Asks a member for a snapshot and hangs up at the first piece. PermissionDenied says what the user
// lacks.
absl::Status ProbeSnapshot(client::Client& client);

}  // namespace agent
