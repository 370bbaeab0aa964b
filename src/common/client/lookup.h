// Name lookups by the system's resolver, each on a thread of its own, so that a name without a
// response delays no other. Thread-safe.
// Why not gRPC's resolvers: docs/internals/client.md.
#pragma once

#include <future>
#include <string>
#include <vector>

#include "absl/status/statusor.h"

namespace client {

// Numeric IPv4 and IPv6 addresses, the preferred one first; never empty. The error is Unavailable.
using Addresses = absl::StatusOr<std::vector<std::string>>;

// Does not block. A lookup outlives a caller that gives up, and the next caller joins it.
std::shared_future<Addresses> LookUp(const std::string& name);

// What this process last learned of the name. Empty if that is nothing, or that it does not exist.
std::vector<std::string> KnownAddresses(const std::string& name);

}  // namespace client
