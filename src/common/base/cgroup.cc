#include "base/cgroup.h"

#include <algorithm>
#include <sstream>

#include "base/input_file.h"
#include "base/mount_table.h"
#include "base/split.h"

namespace base {
namespace {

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

}  // namespace

std::optional<double> CgroupLimit(std::string_view controller, LimitReader limit_at,
                                  FileReader read) {
  const std::optional<Cgroup> cgroup = CgroupOf(read("/proc/self/cgroup"), controller);
  if (!cgroup.has_value()) return std::nullopt;

  for (const MountEntry& mount : ParseMountTable(read(kMountTablePath))) {
    const bool has_controller =
        mount.type == "cgroup" && std::ranges::count(mount.options, controller) > 0;
    if (cgroup->v2 ? mount.type != "cgroup2" : !has_controller) continue;

    // A container sees only its own part of the hierarchy mounted.
    const std::string root = mount.root == "/" ? "" : mount.root;
    const std::string path = cgroup->path == "/" ? "" : cgroup->path;
    if (path != root && !path.starts_with(root + "/")) continue;
    return LowestQuota(mount.point, path.substr(root.size()), cgroup->v2, limit_at, read);
  }
  return std::nullopt;
}

std::string ReadOrEmpty(const std::string& path) {
  constexpr size_t kMountTableBytesMax = 64 << 20;
  return ReadInputFile(path, kMountTableBytesMax).value_or("");
}

}  // namespace base
