// The keeper's jobs with their last results, as the resource `jobs` of docs/keeper/api.md shows
// them. A pure function; thread-safe.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "agent/daemon_files.h"
#include "catalog/inventory.h"
#include "config/config.h"
#include "ops/status.h"

namespace dashboard {

// `verified` and `daemon_problems` are what the daemon on this state directory has saved. Unless
// it is `configured`, the cluster's schedules are not the keeper's.
nlohmann::json JobsJson(const config::Cluster& cluster, const catalog::Inventory& inventory,
                        const ops::StatusResult& status, const agent::VerifyRecord& verified,
                        const std::vector<std::string>& daemon_problems, bool configured);

}  // namespace dashboard
