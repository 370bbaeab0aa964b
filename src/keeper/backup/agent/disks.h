// The disks that a path lies on. Blocking; any thread.
#pragma once

#include <set>
#include <string>

#include "base/files.h"

namespace agent {

struct Disks {
  // Of the file system and of all that it is stored on, so two paths that have one in common fail
  // together. They may differ after a reboot. Empty if the path cannot be seen.
  std::set<std::string> names;
  // False if it lies on something out of sight, as a loop device's file is from a pod.
  bool complete = true;
};

Disks DisksOf(base::Files& files, const std::string& path);

}  // namespace agent
