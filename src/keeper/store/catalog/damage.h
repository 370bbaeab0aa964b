// What an inventory would be with more damage, or with none. Pure functions, thread-safe.
#pragma once

#include <set>
#include <string>
#include <utility>

#include "catalog/inventory.h"

namespace catalog {

// With these copies, each an object's name and a store, damaged too.
Inventory WithDamage(Inventory inventory,
                     const std::set<std::pair<std::string, std::string>>& copies);

// As it would be if every damaged copy were repaired.
Inventory WithoutDamage(Inventory inventory);

}  // namespace catalog
