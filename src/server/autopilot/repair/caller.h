// Whether the certificate or address of a request on the repair routes is that of the member that
// it names. Thread-safe; blocks on the resolver and on a certificate file.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "auth/policy.h"
#include "cluster/membership.h"
#include "net/http.h"
#include "net/http_client.h"

namespace repair {

// How this member appears to its peers, which shows how the cluster's certificates are issued.
struct OwnIdentity {
  std::vector<std::string> peer_urls;
  net::HttpClientOptions client;  // of its outgoing connections
};

// OK, or Unauthenticated with the reason. The rules are in docs/internals/repair.md.
absl::Status CheckCaller(const net::ConnectionInfo& caller, const cluster::Member& claimed,
                         const OwnIdentity& own, const auth::Policy& policy);

}  // namespace repair
