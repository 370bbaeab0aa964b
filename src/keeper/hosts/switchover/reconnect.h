// The next member must not be stopped until this one's API server works again. Blocking;
// thread-safe.
#pragma once

#include "absl/status/status.h"
#include "engine/fleet.h"
#include "engine/survey.h"

namespace switchover {

// Until the host's API server is ready, and has read from its member for every resource that it
// stores. OK if the host has none.
absl::Status AwaitReconnected(const engine::Fleet& fleet, const engine::Node& node);

}  // namespace switchover
