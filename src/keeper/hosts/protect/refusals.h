// Each reason for which `protect` must leave a cluster alone, as one line. Internal to this folder;
// pure functions, thread-safe.
#pragma once

#include <string>

#include "absl/status/status.h"
#include "protect/request.h"

namespace protect {

// Errors as Decide's.
absl::Status CheckFit(const engine::Survey& survey, const Request& request,
                      const Findings& findings);

// Compares "0.4.0" and "0.10.1" by their numbers.
bool IsOlderRelease(const std::string& version, const std::string& than);

}  // namespace protect
