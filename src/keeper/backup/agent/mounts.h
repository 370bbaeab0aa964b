// What the kernel's table of mounts tells that a file's device number does not.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/mount_table.h"
#include "config/config.h"

namespace agent {

// The mount that holds `path`, which is absolute and has no links.
std::optional<base::MountEntry> MountHolding(const std::vector<base::MountEntry>& table,
                                             const std::string& path);

// A pod or a unit has its own mount of a store. When the host unmounts that disk or share, this
// one stays, and takes backups that nobody on the host finds. It then stops being a slave.
// One thread.
class StaleMounts {
 public:
  // A line for each of the cluster's stores to which that has happened since the first call.
  std::vector<std::string> Look(const config::Config& config, const config::Cluster& cluster,
                                const std::vector<base::MountEntry>& table);

 private:
  std::map<std::string, uint64_t> followed_;  // by store: the id of its mount
};

}  // namespace agent
