// Errors of file operations, with the codes and the form that files.h describes. Pure functions.
#pragma once

#include <cstdint>
#include <string_view>

#include "absl/status/status.h"

namespace base {

absl::Status ErrnoStatus(int error, std::string_view operation, std::string_view path);
// InvalidArgument, naming the limit.
absl::Status FileTooLarge(std::string_view path, uint64_t bytes_max);

}  // namespace base
