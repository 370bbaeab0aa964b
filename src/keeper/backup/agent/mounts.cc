#include "agent/mounts.h"

#include <fmt/format.h>

namespace agent {

std::optional<base::MountEntry> MountHolding(const std::vector<base::MountEntry>& table,
                                             const std::string& path) {
  std::optional<base::MountEntry> holding;
  for (const base::MountEntry& mount : table) {
    // Of two on one point, the later one covers the other.
    if ((mount.point == "/" || (path + "/").starts_with(mount.point + "/")) &&
        (!holding.has_value() || holding->point.size() <= mount.point.size())) {
      holding = mount;
    }
  }
  return holding;
}

std::vector<std::string> StaleMounts::Look(const config::Config& config,
                                           const config::Cluster& cluster,
                                           const std::vector<base::MountEntry>& table) {
  std::vector<std::string> stale;
  for (const std::string& name : cluster.stores) {
    const config::Store& store = *config.FindStore(name);
    if (store.type != config::Store::Type::kFile) continue;
    const std::optional<base::MountEntry> mount = MountHolding(table, store.path);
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
