// For commands that cover a fleet: most of their time is spent waiting for distant stores.
#pragma once

#include <cstddef>

#include "absl/functional/function_ref.h"

namespace ops {

// Calls `each` with 0 to count - 1, a few at a time, and returns when all have ended.
void ForEachCluster(size_t count, absl::FunctionRef<void(size_t)> each);

}  // namespace ops
