#include "base/cache_room.h"

#include <algorithm>
#include <sstream>

namespace base {
namespace {

// In lines that each begin with a name and a number.
std::optional<double> NumberNamed(const std::string& text, std::string_view wanted) {
  std::istringstream lines(text);
  for (std::string line; std::getline(lines, line);) {
    std::istringstream words(line);
    std::string name;
    uint64_t number = 0;
    if (words >> name >> number && name == wanted) return static_cast<double>(number);
  }
  return std::nullopt;
}

std::optional<double> CacheRoomAt(const std::string& dir, bool v2, FileReader read) {
  std::istringstream number(read(dir + (v2 ? "/memory.max" : "/memory.limit_in_bytes")));
  int64_t limit = 0;  // "max" without one
  if (!(number >> limit) || limit <= 0) return std::nullopt;
  const auto heaps = NumberNamed(read(dir + "/memory.stat"), v2 ? "anon" : "total_rss");
  return std::max(static_cast<double>(limit) - heaps.value_or(0), 1.0);
}

}  // namespace

std::optional<double> RoomForCache(FileReader read) {
  const std::optional<double> in_cgroup = CgroupLimit("memory", CacheRoomAt, read);
  const std::optional<double> kib = NumberNamed(read("/proc/meminfo"), "MemAvailable:");
  if (!kib.has_value()) return in_cgroup;
  const double available = std::max(*kib * 1024, 1.0);
  return std::min(available, in_cgroup.value_or(available));
}

uint64_t RoomForCacheBytes() {
  constexpr double kUnlimited = 1e18;
  return static_cast<uint64_t>(
      std::min(RoomForCache(ReadOrEmpty).value_or(kUnlimited), kUnlimited));
}

}  // namespace base
