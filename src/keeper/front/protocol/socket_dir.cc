#include "protocol/socket_dir.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <system_error>

#include "base/files.h"
#include "base/status.h"

namespace protocol {
namespace {

absl::Status SocketDirError(std::string_view call, const std::string& path) {
  const int error = errno;
  return base::MakeStatus(absl::StatusCode::kUnavailable, "{} {}: {}", call, path,
                          std::generic_category().message(error));
}

}  // namespace

absl::StatusOr<SocketDir> SocketDir::Open(const std::string& path) {
  net::Fd fd(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
  if (fd.get() < 0) return SocketDirError("open", path);
  return SocketDir(path, std::move(fd));
}

std::string SocketDir::PathOf(std::string_view name) const {
  const std::string by_descriptor = fmt::format("/proc/self/fd/{}", fd_.get());
  const bool has_proc = ::access(by_descriptor.c_str(), F_OK) == 0;
  return base::JoinPath(has_proc ? by_descriptor : path_, name);
}

absl::Status SocketDir::PrepareToListen(const std::string& name) const {
  if (::fchmod(fd_.get(), 0700) != 0) return SocketDirError("chmod", path_);
  if (::unlinkat(fd_.get(), name.c_str(), 0) != 0 && errno != ENOENT) {
    return SocketDirError("remove " + name + " from", path_);
  }
  return absl::OkStatus();
}

absl::Status SocketDir::InheritOwner(const std::string& name) const {
  struct stat info {};
  if (::fstat(fd_.get(), &info) != 0) return SocketDirError("stat", path_);
  if (::geteuid() != 0 || info.st_uid == 0) return absl::OkStatus();
  if (::fchownat(fd_.get(), name.c_str(), info.st_uid, info.st_gid, AT_SYMLINK_NOFOLLOW) != 0) {
    return SocketDirError("chown " + name + " in", path_);
  }
  return absl::OkStatus();
}

}  // namespace protocol
