// A server on a restored data directory, for drills and for looking at the past. It serves every
// Secret without authentication, so it gets no TCP port: it listens only on Unix sockets, in a
// directory that no other user can enter. Blocking; one thread.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"
#include "client/client.h"
#include "drill/child.h"
#include "net/sockets.h"
#include "restore/restore.h"

namespace drill {

// Relative to the server's directory. Older etcd releases accept only names of the form HOST:PORT.
inline constexpr char kClientSocket[] = "localhost:1";
inline constexpr char kClientUrl[] = "unix://localhost:1";
inline constexpr char kPeerUrl[] = "unix://localhost:2";  // of the member that is restored

class RestoredServer {
 public:
  struct Options {
    std::string program;  // any etcd-compatible server
    std::string dir;      // of mode 0700; gets the sockets and the log
    // "http://127.0.0.1:PORT" if clients also reach it through an OwnerPort; else empty.
    std::string port_url;
    base::Duration timeout{0};
    uint64_t quota_bytes = 0;  // 0: one that any db fits
  };

  // Starts the member that was restored, and waits until it leads its cluster of one and raises no
  // alarm. Unavailable, with its last log line, if it exits; DeadlineExceeded after the timeout;
  // NotFound if there is no such program.
  static absl::StatusOr<std::unique_ptr<RestoredServer>> Start(base::Files& files,
                                                               base::Clock& clock,
                                                               const restore::Report& restored,
                                                               const Options& options);

  client::Client& client() { return *client_; }
  // The etcd version that it says it is.
  const std::string& version() const { return version_; }
  // A path to `name` in its directory that fits a socket address, while this object lives.
  std::string SocketPath(std::string_view name) const;

 private:
  RestoredServer() = default;

  std::string dir_;
  net::Fd dir_fd_;
  std::unique_ptr<Child> child_;
  std::unique_ptr<client::Client> client_;  // goes before the child
  std::string version_;
};

}  // namespace drill
