#include "vault/split.h"

#include <zstd.h>

#include <algorithm>

namespace vault {

absl::StatusOr<std::vector<std::string_view>> SplitSealed(std::string_view bytes, bool encrypted) {
  constexpr std::string_view kAgeFileBegins = "age-encryption.org/v1\n";
  std::vector<std::string_view> objects;
  while (!bytes.empty()) {
    size_t length = 0;
    if (encrypted) {
      if (!bytes.starts_with(kAgeFileBegins)) return absl::DataLossError("it is not an age file");
      length = std::min(bytes.find(kAgeFileBegins, 1), bytes.size());
    } else {
      length = ZSTD_findFrameCompressedSize(bytes.data(), bytes.size());
      if (ZSTD_isError(length) != 0) return absl::DataLossError("it is not a zstd frame");
    }
    objects.push_back(bytes.substr(0, length));
    bytes.remove_prefix(length);
  }
  return objects;
}

}  // namespace vault
