// Passes reading calls, gRPC and JSON gateway alike, on to a server on a Unix socket, and refuses
// all others. etcd has no read-only mode: even with a NOSPACE alarm it takes deletions. Created and
// destroyed on one thread; it serves on threads of its own, one for each of at most 1,000 calls.
#pragma once

#include <memory>
#include <string>

#include "absl/status/statusor.h"

namespace drill {

class ReadOnlyProxy {
 public:
  // Listens on the Unix socket `path`. `upstream` is "unix://PATH".
  static absl::StatusOr<std::unique_ptr<ReadOnlyProxy>> Start(const std::string& path,
                                                              const std::string& upstream);
  ~ReadOnlyProxy();  // ends all calls

 private:
  class Impl;
  explicit ReadOnlyProxy(std::unique_ptr<Impl> impl);
  const std::unique_ptr<Impl> impl_;
};

}  // namespace drill
