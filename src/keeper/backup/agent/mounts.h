// What the kernel's table of mounts tells that a file's device number does not.
// Blocking, but never on a mounted file system. Any thread.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "config/config.h"

namespace agent {

struct MountEntry {
  uint64_t id = 0;
  std::string device;  // "8:1", of the file system: the same for all subvolumes of a btrfs
  std::string point, type, source;
  std::string upper_dir;      // to which an overlay writes
  bool follows_host = false;  // it is a slave of a mount in another namespace
};

// The mount that holds `path`, which is absolute and has no links. `table` is as
// /proc/self/mountinfo.
std::optional<MountEntry> MountHolding(std::string_view table, const std::string& path);
// This process's; empty if it cannot be read.
std::string MountTable();

// A pod or a unit has its own mount of a store. When the host unmounts that disk or share, this
// one stays, and takes backups that nobody on the host finds. It then stops being a slave.
// One thread.
class StaleMounts {
 public:
  // A line for each of the cluster's stores to which that has happened since the first call.
  std::vector<std::string> Look(const config::Config& config, const config::Cluster& cluster,
                                std::string_view table);

 private:
  std::map<std::string, uint64_t> followed_;  // by store: the id of its mount
};

}  // namespace agent
