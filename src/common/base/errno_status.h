// Errors of file operations, with the codes and the form that files.h describes. Pure functions.
#pragma once

#include <cstdint>
#include <string_view>

#include "absl/status/status.h"
#include "base/status_mark.h"

namespace base {

// On the error of a read that the device could not carry out, as for a bad sector.
inline constexpr StatusMark kDeviceError{"engram/device-error"};

absl::Status ErrnoStatus(int error, std::string_view operation, std::string_view path);
// InvalidArgument, naming the limit.
absl::Status FileTooLarge(std::string_view path, uint64_t bytes_max);

}  // namespace base
