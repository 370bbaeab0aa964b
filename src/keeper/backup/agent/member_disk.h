// Whether the backups would be lost with the disk of the member on this host. Blocking; any thread.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "agent/keepers.h"
#include "catalog/risk.h"
#include "config/config.h"
#include "repository/setup.h"

namespace agent {

// Nothing if some store is known to be apart from it, or the configuration says that there is none.
// An endpoint's address does not show that: it may lead to another container of this host.
std::optional<catalog::Risk> MemberDiskRisk(repository::Environment env,
                                            const config::Config& config,
                                            const config::Cluster& cluster);

// The same by the keepers' last verdicts, for a command that has none of their configurations.
std::optional<catalog::Risk> MemberDiskRiskOf(const std::vector<KeeperState>& keepers);

// For a command that has found no risk, if the daemon of the same keeper says that there is one.
std::optional<catalog::Risk> MemberDiskDoubtOf(const std::vector<KeeperState>& keepers,
                                               const std::string& writer);

}  // namespace agent
