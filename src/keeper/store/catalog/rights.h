// Changes of users and roles that nothing dates. Pure; any thread.
#pragma once

#include <string_view>

#include "catalog/inventory.h"

namespace catalog {

// The end of a snapshot's `strain`. They changed at some time since the snapshot before it.
inline constexpr std::string_view kRightsUndated = "users or roles changed while no keeper watched";
inline bool FollowsUndatedRights(const Object& snapshot) {
  return snapshot.strain.ends_with(kRightsUndated);
}

}  // namespace catalog
