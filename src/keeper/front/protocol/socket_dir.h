// A directory for Unix sockets, whose own path may be longer than a socket address can be (107
// bytes). Works on the real file system. Thread-safe.
#pragma once

#include <string>
#include <string_view>
#include <utility>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "net/sockets.h"

namespace protocol {

class SocketDir {
 public:
  // The directory itself must not be a symbolic link.
  static absl::StatusOr<SocketDir> Open(const std::string& path);

  // A short path to `name` in it, valid in this process while this object lives.
  std::string PathOf(std::string_view name) const;

  // Closes the directory to other users and removes `name` from it.
  absl::Status PrepareToListen(const std::string& name) const;
  // Gives `name` the directory's owner, if root created it.
  absl::Status InheritOwner(const std::string& name) const;

 private:
  SocketDir(std::string path, net::Fd fd) : path_(std::move(path)), fd_(std::move(fd)) {}

  std::string path_;
  net::Fd fd_;
};

}  // namespace protocol
