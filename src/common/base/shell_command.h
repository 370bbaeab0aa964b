// Command lines that users write, on systems with and without a shell. Thread-safe.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"

namespace base {

// Returns the program and arguments that run `line`, followed by `arguments` as they are. Where
// `shell` does not exist, `line` must be words, which may be quoted; anything else is
// FailedPrecondition. The error does not repeat the line, which may hold a secret.
absl::StatusOr<std::vector<std::string>> ShellCommand(
    const std::string& line, const std::vector<std::string>& arguments = {},
    const std::string& shell = "/bin/sh");

}  // namespace base
