// Tells a mounted store from the empty folder beneath it. A path that does not
// exist yet is on the file system of its nearest parent. Blocking; any thread.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/files.h"

namespace stores {

// Where the file system of `path`, which is absolute, is mounted. Empty if it also holds the root,
// the keeper's configuration or `state_dir`.
absl::StatusOr<std::string> MountPointOf(base::Files& files, const std::string& path,
                                         const std::string& state_dir);

// FailedPrecondition while `path` is on the file system beneath `mount_point`. OK if that is empty.
// A pod may not see that one, so those of the keeper's configuration and of `local` count too.
absl::Status CheckMounted(base::Files& files, const std::string& path,
                          const std::string& mount_point, std::vector<std::string> local);

// For where the mount point is not named or cannot be seen. Both do nothing if `state_dir` is
// empty. Notes there that `path` is on a file system of its own, if it is.
absl::Status NoteIfMounted(base::Files& files, const std::string& path,
                           const std::string& state_dir);
// FailedPrecondition if that was noted and has ended, or /etc/fstab has a disk for it that is not
// mounted; unless the store has moved with its id.
absl::Status CheckStillMounted(base::Files& files, const std::string& path,
                               const std::string& state_dir);

// Whether a server decides who may write below `path`, whatever capabilities a process has.
bool IsOnShare(const std::string& path);

}  // namespace stores
