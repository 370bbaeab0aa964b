#include "base/cpus.h"

#include <sched.h>

#include <algorithm>
#include <array>
#include <cmath>
#include <cstdint>
#include <cstdlib>
#include <sstream>
#include <string_view>

#include "base/go_text.h"
#include "base/input_file.h"
#include "base/split.h"

namespace base {
namespace {

using FileReader = absl::FunctionRef<std::string(const std::string&)>;

struct Cgroup {
  bool v2 = false;
  std::string path;
};

bool Lists(std::string_view controllers, std::string_view controller) {
  const auto names = SplitAtCommas(controllers);
  return std::find(names.begin(), names.end(), controller) != names.end();
}

// Lines are ID:CONTROLLERS:PATH. Where both versions are mounted, v1 has the controller if it lists
// it.
std::optional<Cgroup> CgroupOf(const std::string& memberships, std::string_view controller) {
  std::optional<Cgroup> found;
  std::istringstream lines(memberships);
  for (std::string id, controllers, path; std::getline(lines, id, ':') &&
                                          std::getline(lines, controllers, ':') &&
                                          std::getline(lines, path);) {
    if (Lists(controllers, controller)) return Cgroup{.v2 = false, .path = path};
    if (id == "0") found = Cgroup{.v2 = true, .path = path};
  }
  return found;
}

// The mount table writes a blank or a backslash as a backslash and three octal digits.
std::string UnescapeMountPath(std::string_view text) {
  std::string path;
  for (size_t i = 0; i < text.size(); ++i) {
    if (text[i] != '\\' || i + 3 >= text.size()) {
      path += text[i];
      continue;
    }
    path += static_cast<char>((text[i + 1] & 7) << 6 | (text[i + 2] & 7) << 3 | (text[i + 3] & 7));
    i += 3;
  }
  return path;
}

std::optional<double> QuotaAt(const std::string& dir, bool v2, FileReader read) {
  std::istringstream numbers(v2 ? read(dir + "/cpu.max")
                                : read(dir + "/cpu.cfs_quota_us") + " " +
                                      read(dir + "/cpu.cfs_period_us"));
  int64_t quota_us = 0;  // "max" or -1 without a quota
  int64_t period_us = 0;
  if (!(numbers >> quota_us >> period_us) || quota_us <= 0 || period_us <= 0) return std::nullopt;
  return static_cast<double>(quota_us) / static_cast<double>(period_us);
}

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

using LimitReader = std::optional<double> (*)(const std::string& dir, bool v2, FileReader read);

// `below` is empty or starts with a slash.
std::optional<double> LowestQuota(const std::string& mount_point, std::string below, bool v2,
                                  LimitReader limit_at, FileReader read) {
  std::optional<double> lowest;
  for (;; below.resize(below.rfind('/'))) {
    const std::optional<double> quota = limit_at(mount_point + below, v2, read);
    if (quota.has_value()) lowest = std::min(*quota, lowest.value_or(*quota));
    if (below.empty()) return lowest;
  }
}

std::optional<double> CgroupLimit(std::string_view controller, LimitReader limit_at,
                                  FileReader read) {
  const std::optional<Cgroup> cgroup = CgroupOf(read("/proc/self/cgroup"), controller);
  if (!cgroup.has_value()) return std::nullopt;

  std::istringstream mounts(read("/proc/self/mountinfo"));
  for (std::string line; std::getline(mounts, line);) {
    // ID PARENT DEVICE ROOT MOUNT-POINT ... - TYPE SOURCE OPTIONS
    std::string unused, root, mount_point, type, options;
    std::istringstream(line) >> unused >> unused >> unused >> root >> mount_point;
    std::istringstream(line.substr(std::min(line.find(" - "), line.size()))) >> unused >> type >>
        unused >> options;
    if (cgroup->v2 ? type != "cgroup2" : type != "cgroup" || !Lists(options, controller)) continue;

    // A container sees only its own part of the hierarchy mounted.
    root = root == "/" ? "" : UnescapeMountPath(root);
    const std::string path = cgroup->path == "/" ? "" : cgroup->path;
    if (path != root && !path.starts_with(root + "/")) continue;
    return LowestQuota(UnescapeMountPath(mount_point), path.substr(root.size()), cgroup->v2,
                       limit_at, read);
  }
  return std::nullopt;
}

std::string ReadOrEmpty(const std::string& path) {
  constexpr size_t kMountTableBytesMax = 64 << 20;
  return ReadInputFile(path, kMountTableBytesMax).value_or("");
}

unsigned CpusOfAffinity() {
  std::array<cpu_set_t, 8> mask{};  // the kernel refuses one that is too small for the host
  if (::sched_getaffinity(0, sizeof mask, mask.data()) != 0) return 1;
  return static_cast<unsigned>(CPU_COUNT_S(sizeof mask, mask.data()));
}

double WantedCpus() {
  const char* variable = std::getenv("GOMAXPROCS");
  const int64_t given = ParseGoInt(variable == nullptr ? "" : variable).value_or(0);
  if (given > 0) return static_cast<double>(given);
  const std::optional<double> quota = CgroupCpuQuota(ReadOrEmpty);
  return std::min<double>(CpusOfAffinity(), std::ceil(quota.value_or(kCpusMax)));
}

}  // namespace

std::optional<double> CgroupCpuQuota(FileReader read) { return CgroupLimit("cpu", QuotaAt, read); }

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

unsigned UsableCpus() {
  static const auto cpus = static_cast<unsigned>(std::clamp<double>(WantedCpus(), 1, kCpusMax));
  return cpus;
}

}  // namespace base
