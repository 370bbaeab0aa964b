// Reads a configuration file and writes one back. Pure but for Load's reading; thread-safe.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "base/files.h"
#include "config/config.h"

namespace config {

struct Loaded {
  Config config;
  // What is allowed but hardly meant, "FILE:LINE: ...", for `check` and the daemon's log.
  std::vector<std::string> warnings;
};

// The value of an environment variable; empty if it is not set.
using Variables = std::function<std::string(const char* name)>;

// Strict: unknown keys, wrong types and impossible combinations are refused. InvalidArgument
// carries every fault found, one a line, "FILE:LINE: ...", in the order of the file. `file` is what
// the lines call it. With `chart: true`, the `variables` of a pod override the file; without any,
// its cluster may lack endpoints.
absl::StatusOr<Loaded> Parse(std::string_view text, std::string_view file,
                             const Variables& variables = nullptr);
// The same from a file of at most 1 MiB, with this process's environment.
absl::StatusOr<Loaded> Load(base::Files& files, const std::string& path);

// The configuration in force, as YAML that Parse takes. Arguments of commands are replaced by
// "(hidden)", since people put secrets there; everything else a Config holds is no secret.
std::string Describe(const Config& config);

}  // namespace config
