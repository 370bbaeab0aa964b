#include "agent/mounts.h"

#include <fmt/format.h>

#include <fstream>
#include <sstream>

#include "base/mount_path.h"

namespace agent {
namespace {

constexpr std::string_view kUpperDir = "upperdir=";

}  // namespace

std::optional<MountEntry> MountHolding(std::string_view table, const std::string& path) {
  std::optional<MountEntry> holding;
  std::istringstream lines{std::string(table)};
  for (std::string line; std::getline(lines, line);) {
    MountEntry mount;
    std::string parent, root;
    std::istringstream fields(line);
    fields >> mount.id >> parent >> mount.device >> root >> mount.point;
    for (std::string field; fields >> field && field != "-";)
      mount.follows_host = mount.follows_host || field.starts_with("master:");
    if (!(fields >> mount.type >> mount.source)) continue;
    mount.point = base::UnescapeMountPath(mount.point);
    for (std::string option; std::getline(fields, option, ',');) {
      if (option.starts_with(kUpperDir))
        mount.upper_dir = base::UnescapeMountPath(option.substr(kUpperDir.size()));
    }
    // Of two on one point, the later one covers the other.
    if ((mount.point == "/" || (path + "/").starts_with(mount.point + "/")) &&
        (!holding.has_value() || holding->point.size() <= mount.point.size())) {
      holding = mount;
    }
  }
  return holding;
}

std::string MountTable() {
  std::ostringstream table;
  table << std::ifstream("/proc/self/mountinfo").rdbuf();
  return table.str();
}

std::vector<std::string> StaleMounts::Look(const config::Config& config,
                                           const config::Cluster& cluster, std::string_view table) {
  std::vector<std::string> stale;
  for (const std::string& name : cluster.stores) {
    const config::Store& store = *config.FindStore(name);
    if (store.type != config::Store::Type::kFile) continue;
    const std::optional<MountEntry> mount = MountHolding(table, store.path);
    if (!mount.has_value()) continue;
    const auto followed = followed_.find(name);
    if (mount->follows_host) {
      followed_[name] = mount->id;
    } else if (followed != followed_.end() && followed->second == mount->id) {
      stale.push_back(fmt::format(
          "the host has unmounted store {}, and the keeper still writes to the old mount: mount it "
          "again, and restart the keeper",
          name));
    }
  }
  return stale;
}

}  // namespace agent
