#include "repository/shared_files.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <memory>
#include <utility>

#include "base/mutex.h"
#include "base/status.h"
#include "repository/reserving_files.h"

namespace repository {
namespace {

absl::Status InheritOwner(const std::string& path) {
  // Through one descriptor, so that a file can only go to the owner of the folder that it is in.
  const int folder = ::open(base::DirName(path).c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC);
  struct stat info {};
  const bool done =
      folder >= 0 && ::fstat(folder, &info) == 0 &&
      (info.st_uid == 0 || ::fchownat(folder, base::BaseName(path).c_str(), info.st_uid,
                                      info.st_gid, AT_SYMLINK_NOFOLLOW) == 0);
  const int error = errno;
  if (folder >= 0) ::close(folder);
  // Where root may not change owners (NFS with root_squash, FAT), the file system decides them.
  if (done || error == EPERM || error == ENOENT) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kInternal, "chown {}: {}", path, std::strerror(error));
}

class OwnerInheritingFiles final : public ReservingFiles {
 public:
  OwnerInheritingFiles() : ReservingFiles(base::PosixFiles(), ReserveOfDisk) {}

  void Share(std::vector<std::string> prefixes, std::string private_prefix) {
    const base::MutexLock lock(mutex_);
    prefixes_ = std::move(prefixes);
    private_prefix_ = std::move(private_prefix);
  }

  absl::StatusOr<std::unique_ptr<base::File>> Open(const std::string& path,
                                                   const base::OpenOptions& options) override {
    const bool inherits = options.create && IsNewAndShared(path);
    ASSIGN_OR_RETURN(auto file, ReservingFiles::Open(path, options));
    if (inherits) RETURN_IF_ERROR(InheritOwner(path));
    return file;
  }
  absl::Status MakeDirectory(const std::string& path, uint32_t mode) override {
    const bool inherits = IsNewAndShared(path);
    RETURN_IF_ERROR(ReservingFiles::MakeDirectory(path, mode));
    return inherits ? InheritOwner(path) : absl::OkStatus();
  }

 private:
  // Not under the lock: a folder that hangs would stop the writes to all others.
  bool IsNewAndShared(const std::string& path) {
    return IsShared(path) && ::geteuid() == 0 && !base::Exists(*this, path);
  }
  bool IsShared(const std::string& path) {
    const base::MutexLock lock(mutex_);
    return std::any_of(prefixes_.begin(), prefixes_.end(),
                       [&](const std::string& prefix) { return path.starts_with(prefix); }) &&
           !path.starts_with(private_prefix_);
  }

  base::Mutex mutex_;
  std::vector<std::string> prefixes_ ABSL_GUARDED_BY(mutex_);
  std::string private_prefix_ ABSL_GUARDED_BY(mutex_);
};

OwnerInheritingFiles& TheSharedFiles() {
  static auto* const files = new OwnerInheritingFiles();
  return *files;
}

}  // namespace

base::Files& SharedFiles() { return TheSharedFiles(); }

void ShareFolders(const std::string& state_dir, const std::vector<std::string>& store_dirs) {
  std::vector<std::string> prefixes = store_dirs;
  prefixes.push_back(state_dir);
  std::erase(prefixes, std::string());
  for (std::string& prefix : prefixes) {
    if (!prefix.ends_with('/')) prefix += '/';
  }
  // Not the state directory's logs: without them no upload ends, and the spool is never cleared.
  std::vector<std::string> guarded = prefixes;
  if (!state_dir.empty()) {
    guarded.pop_back();
    for (const char* part : {"clusters/", "scratch/"}) guarded.push_back(prefixes.back() + part);
  }
  TheSharedFiles().Guard(std::move(guarded));
  TheSharedFiles().Share(std::move(prefixes), base::JoinPath(state_dir, "scratch") + "/");
}

}  // namespace repository
