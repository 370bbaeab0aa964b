// What the fleet and cluster pages show beyond the JSON of `status` and `windows`. The forms are
// described in docs/keeper/api.md. Pure functions, thread-safe.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <string_view>
#include <vector>

#include "catalog/inventory.h"
#include "changes/describe.h"
#include "config/config.h"
#include "ops/status.h"

namespace dashboard {

struct Day {
  catalog::Time start{0};  // midnight, UTC
  // "gap": some of its revisions cannot be restored. "continuous": the archive covers it.
  // "snapshots": only snapshots do. "none": nothing does.
  std::string_view state = "none";
};
// The last 30 days, oldest first.
std::vector<Day> RecentDays(const catalog::Inventory& inventory, catalog::Time now);

// Unless it is `configured`, the cluster's policy and the daemon's files are not known.
nlohmann::json OverviewJson(const config::Cluster& cluster, const catalog::Inventory& inventory,
                            const ops::StatusResult& status, bool configured);
// Of a cluster whose backups cannot be opened.
nlohmann::json UnknownOverviewJson(const std::string& check_command, const config::Cluster& cluster,
                                   const absl::Status& why, catalog::Time now);

nlohmann::json SnapshotsJson(const catalog::Inventory& inventory);

}  // namespace dashboard
