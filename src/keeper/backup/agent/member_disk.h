// Whether the backups would be lost with the disk of the member on this host. Blocking; any thread.
//
// A keeper in a pod may not see that member's data directory, so each command on the host that can,
// such as `init` and `status`, leaves what it found in the state directory.
#pragma once

#include <optional>
#include <vector>

#include "agent/keepers.h"
#include "catalog/inventory.h"
#include "catalog/risk.h"
#include "config/config.h"
#include "repository/setup.h"

namespace agent {

// Nothing if this host has no member, or if some store is known to be apart from it. `members` may
// be more than the endpoints name.
std::optional<catalog::Risk> MemberDiskRisk(repository::Environment env,
                                            const config::Config& config,
                                            const config::Cluster& cluster,
                                            const std::vector<catalog::Member>& members);

// The same by the keepers' last verdicts, for a command that has none of their configurations.
std::optional<catalog::Risk> MemberDiskRiskOf(const std::vector<KeeperState>& keepers);

}  // namespace agent
