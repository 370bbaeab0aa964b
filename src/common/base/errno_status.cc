#include "base/errno_status.h"

#include <cctype>
#include <cerrno>
#include <string>
#include <system_error>

#include "base/status.h"

namespace base {

absl::Status ErrnoStatus(int error, std::string_view operation, std::string_view path) {
  absl::StatusCode code = absl::StatusCode::kInternal;
  switch (error) {
    case ENOENT:
      code = absl::StatusCode::kNotFound;
      break;
    case EEXIST:
      code = absl::StatusCode::kAlreadyExists;
      break;
    case EACCES:
    case EPERM:
    case EROFS:
      code = absl::StatusCode::kPermissionDenied;
      break;
    case ENOSPC:
    case EDQUOT:
    case EMFILE:
    case ENFILE:
      code = absl::StatusCode::kResourceExhausted;
      break;
    case ENOTDIR:
    case EISDIR:
    case ENOTEMPTY:
      code = absl::StatusCode::kFailedPrecondition;
      break;
    default:
      break;
  }
  std::string text = std::generic_category().message(error);
  if (!text.empty()) text[0] = static_cast<char>(std::tolower(static_cast<unsigned char>(text[0])));
  return MakeStatus(code, "{} {}: {}", operation, path, text);
}

absl::Status FileTooLarge(std::string_view path, uint64_t bytes_max) {
  const std::string limit = bytes_max % (1 << 20) == 0 ? fmt::format("{} MiB", bytes_max >> 20)
                                                       : fmt::format("{} bytes", bytes_max);
  return MakeStatus(absl::StatusCode::kInvalidArgument,
                    "read {}: the file is larger than the limit of {}; check that it is the right "
                    "one",
                    path, limit);
}

}  // namespace base
