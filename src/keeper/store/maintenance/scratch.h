// A folder of this process's own in the state directory, for backups that lie readable while they
// are looked into. A fatal signal removes it too. One thread.
#pragma once

#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "base/files.h"
#include "maintenance/cleanup.h"
#include "repository/setup.h"

namespace maintenance {

// nullptr: another process has it, or has just removed it.
absl::StatusOr<std::unique_ptr<base::File>> LockFolder(base::Files& files, const std::string& path);

class ScratchFolder {
 public:
  // Sweeps first.
  static absl::StatusOr<std::unique_ptr<ScratchFolder>> Make(repository::Environment env,
                                                             const std::string& state_dir);
  // Removes what processes left that were killed; what one that lives works in stays.
  static void Sweep(repository::Environment env, const std::string& state_dir);

  ~ScratchFolder();  // removes it, with all it holds
  ScratchFolder(const ScratchFolder&) = delete;
  ScratchFolder& operator=(const ScratchFolder&) = delete;

  const std::string& path() const { return path_; }

 private:
  ScratchFolder(base::Files& files, std::string path, std::unique_ptr<base::File> lock)
      : files_(files), path_(std::move(path)), lock_(std::move(lock)), on_signal_(path_) {}

  base::Files& files_;
  const std::string path_;
  const std::unique_ptr<base::File> lock_;  // the folder itself, locked: somebody works in it
  const RemoveOnSignal on_signal_;
};

}  // namespace maintenance
