// Turns a plan into one that makes a copy in another namespace. Pure function, thread-safe.
#pragma once

#include <string>

#include "absl/status/status.h"
#include "undelete/plan.h"

namespace undelete {

// The copy takes nothing that the original has or may need again: no volume, address or port.
// InvalidArgument unless the plan's objects are of exactly one namespace, and not of `target`.
absl::Status MoveIntoNamespace(const std::string& target, Plan* plan);

}  // namespace undelete
