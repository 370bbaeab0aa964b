// The disks that a path lies on. Blocking; any thread.
#pragma once

#include <set>
#include <string>

#include "base/files.h"

namespace agent {

// Names of the file system of `path` and of all that it is stored on, so two paths that have one in
// common fail together. They may differ after a reboot. Empty if `path` cannot be seen.
std::set<std::string> DisksOf(base::Files& files, const std::string& path);

}  // namespace agent
