// The real file system for a process that may run as root beside a daemon of another user: what
// root creates in a shared folder gets the owner of the folder that holds it, so that the daemon
// can go on reading and changing it. In those folders it leaves a reserve of disk space; see
// reserving_files.h. Thread-safe.
#pragma once

#include <string>
#include <vector>

#include "base/files.h"

namespace repository {

// Never destroyed.
base::Files& SharedFiles();

// Names the shared folders: the state directory and the stores that are folders. What is decrypted
// in the state directory's scratch folders stays root's.
void ShareFolders(const std::string& state_dir, const std::vector<std::string>& store_dirs);

}  // namespace repository
