// Forwards TCP connections, byte for byte, to one of several endpoints. TLS passes through.
#pragma once

#include <cstddef>
#include <mutex>
#include <string>
#include <vector>

#include "base/clock.h"
#include "net/sockets.h"
#include "net/srv.h"

namespace net {

// "host:port", "[::1]:port".
std::string HostPortOf(const SrvRecord& endpoint);

// Which endpoints a new connection tries. Thread-safe.
class EndpointBalancer {
 public:
  // `endpoints` is not empty.
  EndpointBalancer(std::vector<SrvRecord> endpoints, base::Duration retry_delay);

  const SrvRecord& endpoint(size_t index) const { return endpoints_[index]; }
  // All indexes, best first. The first place goes round among the working endpoints of the lowest
  // priority, in proportion to their weights. Those that failed within the retry delay come last:
  // they are still better than refusing the client.
  std::vector<size_t> NextOrder(base::Duration now);
  void OnConnect(size_t index, bool ok, base::Duration now);

 private:
  struct State {
    base::Duration avoid_until = base::Duration::min();
    int64_t credit = 0;  // of smooth weighted round robin
  };

  const std::vector<SrvRecord> endpoints_;
  const base::Duration retry_delay_;
  std::mutex mutex_;
  std::vector<State> states_;  // guarded by mutex_
};

// Accepts on `sockets` until the process ends. Each connection has a thread; beyond 10,000, or the
// limit of open files, further ones wait to be accepted.
[[noreturn]] void RunTcpProxy(const std::vector<ListeningSocket>& sockets,
                              std::vector<SrvRecord> endpoints, base::Duration retry_delay);

}  // namespace net
