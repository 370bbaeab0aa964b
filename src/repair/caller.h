// Whether a request on the repair routes comes from the member that it names. Thread-safe; blocks
// on the resolver and on a certificate file.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "auth/policy.h"
#include "cluster/membership.h"
#include "net/http.h"

namespace repair {

// How this member appears to its peers, which shows how the cluster's certificates are issued.
struct OwnIdentity {
  std::vector<std::string> peer_urls;
  std::string cert_file;  // of its outgoing connections; may be empty
};

// OK, or Unauthenticated with the reason. The rules are in docs/internals/repair.md.
absl::Status CheckCaller(const net::ConnectionInfo& caller, const cluster::Member& claimed,
                         const OwnIdentity& own, const auth::Policy& policy);

// The IP addresses that the hosts of these URLs have. That of a Unix socket is "".
std::set<std::string> AddressesOfUrls(const std::vector<std::string>& urls);

}  // namespace repair
