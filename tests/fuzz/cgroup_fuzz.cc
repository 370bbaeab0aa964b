// Arbitrary bytes as the files that describe a cgroup, separated by NUL: its memberships, the mount
// table, and every other file. A quota that is found is a positive number.
#include <algorithm>
#include <array>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/cache_room.h"
#include "base/check.h"
#include "base/cpus.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  std::string_view rest(reinterpret_cast<const char*>(data), size);
  std::array<std::string, 3> files;
  for (std::string& file : files) {
    file = rest.substr(0, rest.find('\0'));
    rest.remove_prefix(std::min(file.size() + 1, rest.size()));
  }
  const auto read = [&](const std::string& path) {
    if (path == "/proc/self/cgroup") return files[0];
    return path == "/proc/self/mountinfo" ? files[1] : files[2];
  };
  for (const auto& limit : {base::CgroupCpuQuota(read), base::RoomForCache(read)}) {
    if (limit.has_value()) CHECK(std::isfinite(*limit) && *limit > 0);
  }
  return 0;
}
