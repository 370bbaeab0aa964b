// The other members, Engram or etcd, over the network: /members on their peer ports, and the
// Cluster, Lease and Maintenance services on their client ports. One thread.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "net/http_client.h"
#include "replace/callers.h"
#include "replace/others.h"

namespace replace {

struct Credentials {
  std::string user;
  std::string password;
};
// The file holds USER:PASSWORD.
absl::StatusOr<Credentials> ReadCredentials(const std::string& path);

struct RemoteOptions {
  net::HttpClientOptions peer_client;
  // Ways to connect to a client port, tried in turn. One at least.
  std::vector<net::HttpClientOptions> clients;
  // Called for each login. Null: there are none.
  std::function<absl::StatusOr<Credentials>()> credentials;
  std::string credentials_advice;  // a sentence, for when auth needs others
};

// Whether a change of the members failed one of the server's checks, and so was not made.
bool IsRefusal(const absl::Status& status);

// `callers` and `interrupt` outlive the result.
std::unique_ptr<Others> NewRemote(RemoteOptions options, const Callers& callers,
                                  const net::Interrupt& interrupt);

}  // namespace replace
