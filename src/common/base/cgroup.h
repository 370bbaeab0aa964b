// Finds the limits of this process's control group, in cgroup v1 or v2. Thread-safe.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "absl/functional/function_ref.h"

namespace base {

// Returns a file's contents, or "" if it cannot be read.
using FileReader = absl::FunctionRef<std::string(const std::string&)>;
std::string ReadOrEmpty(const std::string& path);

// Returns the limit that the cgroup in `dir` sets itself.
using LimitReader = std::optional<double> (*)(const std::string& dir, bool v2, FileReader read);

// The lowest limit of this process's cgroup and its ancestors.
std::optional<double> CgroupLimit(std::string_view controller, LimitReader limit_at,
                                  FileReader read);

}  // namespace base
