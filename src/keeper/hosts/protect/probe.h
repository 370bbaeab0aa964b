// A keeper that cannot reach its bucket, or whose port is taken, would fail only after the hosts
// were changed. So each node is asked first. Blocking; starts a thread for each node.
#pragma once

#include "absl/status/statusor.h"
#include "engine/fleet.h"
#include "protect/request.h"

namespace protect {

// Changes nothing. Of `store_with_backups` it knows only the folder stores.
absl::StatusOr<Findings> ProbeNodes(const engine::Fleet& fleet, const engine::Survey& survey,
                                    const Request& request);

}  // namespace protect
