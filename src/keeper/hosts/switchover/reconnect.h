// An API server has a connection to its member for each resource, and each backs off by itself
// while the member is down. So /readyz passes up to minutes before it serves all of them again, and
// the next member must not be stopped on its word. Blocking; thread-safe.
#pragma once

#include "absl/status/status.h"
#include "engine/fleet.h"
#include "engine/survey.h"

namespace switchover {

// Until the host's API server is ready, and has read from its member for every resource that it
// stores. OK if the host has none.
absl::Status AwaitReconnected(const engine::Fleet& fleet, const engine::Node& node);

}  // namespace switchover
