// Name lookups by the system's resolver, each on a thread of its own, so that a name without a
// response delays no other, and no caller for longer than it wants. Thread-safe.
// The rules are in docs/internals/net.md.
#pragma once

#include <future>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "base/clock.h"

namespace net {

// Numeric IPv4 and IPv6 addresses, the preferred one first; never empty. NotFound if the name does
// not exist, Unavailable if the resolver cannot tell.
using Addresses = absl::StatusOr<std::vector<std::string>>;

struct Lookup {
  std::shared_future<Addresses> result;
  base::Duration begun{};  // monotonic

  bool done() const { return result.wait_for(base::Duration{}) == std::future_status::ready; }
};

// Does not block. Callers share a lookup that is running or has just ended. For an address it is
// done at once.
Lookup LookUp(const std::string& host);

// What this process last learned of the name. Empty if that is nothing, or that it does not exist.
std::vector<std::string> KnownAddresses(const std::string& name);

// Waits until the lookup is `patience` old, so a silent name holds up only its first caller. Known
// addresses stand in for a slow or failing resolver. Also DeadlineExceeded and Cancelled.
Addresses AwaitAddresses(const std::string& host, base::Duration patience,
                         absl::FunctionRef<bool()> is_cancelled);

}  // namespace net
