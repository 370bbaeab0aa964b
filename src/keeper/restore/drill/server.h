// A server on a restored data directory, on loopback, for drills and for looking at the past.
// Blocking; one thread.
#pragma once

#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"
#include "client/client.h"
#include "drill/child.h"
#include "restore/restore.h"

namespace drill {

class RestoredServer {
 public:
  struct Addresses {
    std::string endpoint;  // where this process reaches the server
    // Empty, each: `endpoint`.
    std::string listen;
    std::string advertise;
    std::string listen_peers;  // empty: the restored peer URL
    std::string working_dir;   // of the server, for Unix sockets with relative names
  };

  // Starts `program`, any etcd-compatible server, as the member that was restored, and waits until
  // it leads its cluster of one and raises no alarm. Unavailable, with its last log line, if it
  // exits; DeadlineExceeded after `timeout`; NotFound if there is no such program. A `quota_bytes`
  // of 0 is one that any db fits.
  static absl::StatusOr<std::unique_ptr<RestoredServer>> Start(
      base::Files& files, base::Clock& clock, const std::string& program,
      const restore::Report& restored, const Addresses& addresses, const std::string& log_path,
      base::Duration timeout, uint64_t quota_bytes = 0);

  client::Client& client() { return *client_; }
  // The etcd version that it says it is.
  const std::string& version() const { return version_; }

 private:
  RestoredServer() = default;

  std::unique_ptr<Child> child_;
  std::unique_ptr<client::Client> client_;  // goes before the child
  std::string version_;
};

}  // namespace drill
