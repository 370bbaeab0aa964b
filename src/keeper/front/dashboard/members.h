// The members of a cluster, as the resource `members` of docs/keeper/api.md shows them.
#pragma once

#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <vector>

#include "capture/cluster.h"
#include "catalog/inventory.h"
#include "ops/backups.h"
#include "ops/context.h"

namespace dashboard {

// One entry for each of `listed`, by name. `states` are what their URLs responded. A pure function.
nlohmann::json MembersJson(uint64_t cluster_id, std::vector<catalog::Member> listed,
                           const std::vector<capture::MemberState>& states);

// Calls the endpoints, and the other members at the URLs that they advertise. Without a quorum, the
// members are those that the backups record. Blocks for some seconds if a member does not respond.
nlohmann::json AskMembers(const ops::Context& context, const ops::Backups& backups);

}  // namespace dashboard
