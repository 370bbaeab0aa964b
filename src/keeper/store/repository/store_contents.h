// What a store holds, found out from its names alone. Blocking; any thread.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "repository/setup.h"

namespace repository {

// The clusters that have a timeline in the store. FailedPrecondition where the store's location is
// the folder of one cluster.
absl::StatusOr<std::vector<std::string>> ClustersIn(Environment env, const config::Store& store);

// All that belongs to a cluster: its folder, that of its imports, and those beside the two.
absl::StatusOr<std::vector<stores::ObjectInfo>> ObjectsOfCluster(
    stores::Store& store, const std::string& cluster, const ledger::NextDeadline& deadline);

// The heads of a cluster's logs that delete markers hide. The keeper never deletes a head where
// versions are kept, so somebody else deleted backups. Empty for a folder, and where versions
// cannot be listed.
absl::StatusOr<std::vector<std::string>> HiddenLogHeads(Environment env, const config::Store& store,
                                                        const std::string& cluster);

}  // namespace repository
