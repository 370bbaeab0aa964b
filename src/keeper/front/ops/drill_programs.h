// Which server a drill or a sandbox starts, unless a flag names one. Blocking; any thread.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "catalog/inventory.h"

namespace ops {

// The first of `preferred`, engram and etcd that is installed and not older than the snapshot's
// data. NotFound, saying why, if there is none.
absl::StatusOr<std::string> ServerFor(const catalog::Object& snapshot,
                                      const std::string& preferred);

}  // namespace ops
