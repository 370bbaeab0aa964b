// The other members, Engram or etcd, over the network: /members on their peer ports, and the
// Cluster, Lease and Maintenance services on their client ports. One thread.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "net/http_client.h"
#include "replace/callers.h"
#include "replace/others.h"

namespace replace {

struct RemoteOptions {
  net::HttpClientOptions peer_client;
  // Ways to connect to a client port, tried in turn. One at least.
  std::vector<net::HttpClientOptions> clients;
  // Holds USER:PASSWORD, and is read for each login. Empty: none.
  std::string credentials_file;
};

// Whether a change of the members failed one of the server's checks, and so was not made.
bool IsRefusal(const absl::Status& status);

// `callers` and `interrupt` outlive the result.
std::unique_ptr<Others> NewRemote(RemoteOptions options, const Callers& callers,
                                  const net::Interrupt& interrupt);

}  // namespace replace
