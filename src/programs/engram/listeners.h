// The server's sockets and their TLS, from the listen URLs of a Config. Errors have etcd's texts.
// The main thread.
#pragma once

#include <memory>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "api/api.h"
#include "certificate_watch.h"
#include "config.h"
#include "host.h"
#include "net/server.h"
#include "net/tls.h"

namespace engram {

// Null where no URL needs one.
struct TlsServers {
  std::shared_ptr<net::TlsServer> client;  // for metrics too
  std::shared_ptr<net::TlsServer> peer;
  std::vector<CertificateFile> files;  // those in use
};
// Certificates that it generates are entered in `config`.
absl::StatusOr<TlsServers> SetUpTls(Config* config);

// Finds ports in use before anything is made on disk: a data directory keeps the URLs with which it
// was made, and the next try may be with others.
absl::Status CheckListenUrls(const Config& config);

// What the listeners of each kind may accept together.
struct ConnectionQuotas {
  explicit ConnectionQuotas(const ResourcePlan& of);

  ResourcePlan plan;
  std::shared_ptr<net::ConnectionQuota> all;
  std::shared_ptr<net::ConnectionQuota> clients;
  std::shared_ptr<net::ConnectionQuota> metrics;
};

// `handler` and `services` outlive the server's connections.
absl::Status ListenForPeers(net::Server& server, const Config& config, const TlsServers& tls,
                            const ConnectionQuotas& quotas, net::HttpHandler& handler);
absl::Status ListenForClients(net::Server& server, const Config& config, const TlsServers& tls,
                              const ConnectionQuotas& quotas, api::Api& services);
absl::Status ListenForMetrics(net::Server& server, const Config& config, const TlsServers& tls,
                              const ConnectionQuotas& quotas, api::Api& services);

}  // namespace engram
