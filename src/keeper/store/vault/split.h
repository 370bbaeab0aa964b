// Finds the sealed objects in their concatenation. A pure function; any thread.
#pragma once

#include <string_view>
#include <vector>

#include "absl/status/statusor.h"

namespace vault {

// The views are within `bytes`. An age file does not say where it ends, so it is taken to end where
// the next one begins: nobody can choose its ciphertext. DataLoss when `bytes` are something else.
absl::StatusOr<std::vector<std::string_view>> SplitSealed(std::string_view bytes, bool encrypted);

}  // namespace vault
