// A keeper's pod or unit shows it only the folders that its configuration named when `init` ran.
// After a new store, or in a pod of an earlier release, some are missing. This adds them, and keeps
// what the operator has edited. Pure functions, thread-safe.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "engine/files.h"
#include "engine/survey.h"

namespace provision {

// Of the keeper's pod; empty if the node has none.
std::string KeeperImage(const engine::Node& node);

// The node's pod with `image` (empty: as it is) and every mount that `config` needs, or its unit's
// drop-in with every writable folder. Empty if nothing has to change.
absl::StatusOr<std::vector<engine::Put>> DaemonFiles(const engine::Node& node,
                                                     const config::Config& config,
                                                     const std::string& image);

// Those of `puts` that would change something on the node.
std::vector<engine::Put> Changed(const engine::Node& node, std::vector<engine::Put> puts);

}  // namespace provision
