// Corrects a plan by what the archive knows of the time after the restored state: work that was
// finished since is not done again, and a volume that was made safe since is not given up for lost.
// Pure functions, thread-safe.
#pragma once

#include <map>
#include <set>
#include <vector>

#include "undelete/plan.h"

namespace undelete {

// The changes of some objects, oldest first. A removal is a Version with only `removed` set.
using Histories = std::map<kube::ObjectKey, std::vector<Version>>;

// The objects whose histories CatchUp needs; empty if it has nothing to do.
std::set<kube::ObjectKey> KeysToFollow(const Plan& plan);
void CatchUp(const Histories& histories, const Reader& read, Plan* plan);

}  // namespace undelete
