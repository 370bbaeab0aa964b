// The server's sockets and their TLS, from the listen URLs of a Config. Errors have etcd's texts.
// The main thread.
#pragma once

#include <memory>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "api/api.h"
#include "config.h"
#include "net/server.h"
#include "net/tls.h"

namespace engram {

// Null where no URL needs one.
struct TlsServers {
  std::shared_ptr<net::TlsServer> client;  // for metrics too
  std::shared_ptr<net::TlsServer> peer;
};
// Certificates that it generates are entered in `config`.
absl::StatusOr<TlsServers> SetUpTls(Config* config);

// Finds ports in use before anything is made on disk: a data directory keeps the URLs with which it
// was made, and the next try may be with others.
absl::Status CheckListenUrls(const Config& config);

// `handler` and `services` outlive the server's connections.
absl::Status ListenForPeers(net::Server& server, const Config& config, const TlsServers& tls,
                            net::HttpHandler& handler);
absl::Status ListenForClients(net::Server& server, const Config& config, const TlsServers& tls,
                              api::Api& services);
absl::Status ListenForMetrics(net::Server& server, const Config& config, const TlsServers& tls,
                              api::Api& services);

}  // namespace engram
