// A pin wins over the decision to prune, whichever was recorded first. Pure; any thread.
#pragma once

#include <set>
#include <string>

#include "absl/functional/function_ref.h"
#include "catalog/inventory.h"

namespace catalog {

// Takes back the pruning of what is pinned, and of what a pin cannot do without, as far as it is
// still `stored`. Returns the names of those objects.
std::set<std::string> RevivePinned(Inventory* inventory,
                                   absl::FunctionRef<bool(const Object&)> stored);

}  // namespace catalog
