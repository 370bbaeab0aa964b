// Finds what a revert leaves behind: objects that were added since, and pods that their controller
// does not replace; and what goes with an object that it deletes. Pure functions, thread-safe.
#pragma once

#include <vector>

#include "undelete/plan.h"

namespace undelete {

// Whether AddSurplus can find anything for this plan.
bool MayHaveSurplus(const Plan& plan, const Selection& selection);

struct Comparison {
  const Versions& then;  // what the plan was made from
  const Versions& now;
  std::vector<kube::ObjectKey>
      in_scope;  // those of `now` that have the selected type and namespace
};
void AddSurplus(const Comparison& states, const Selection& selection, const Reader& read,
                Plan* plan);

}  // namespace undelete
