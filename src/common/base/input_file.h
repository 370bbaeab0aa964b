// Reads a file that the user names, such as a configuration or a certificate. Thread-safe.
#pragma once

#include <cstddef>
#include <string>

#include "absl/status/statusor.h"

namespace base {

// Returns the whole file, or InvalidArgument if it is longer than `bytes_max`. It may be a device
// or a pipe. A pipe needs a writer within 5 seconds and must end within a minute; since it can be
// read only once, later calls return the same contents. Other errors are those of Files.
absl::StatusOr<std::string> ReadInputFile(const std::string& path, size_t bytes_max);

}  // namespace base
