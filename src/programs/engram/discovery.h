// Finds the members of a new cluster by DNS SRV records or by a v3 discovery service, in place of
// --initial-cluster. Only for a member's first start. Blocks; the starting thread. Source:
// raft-and-peers.md 4.6.
#pragma once

#include "absl/status/status.h"
#include "config.h"
#include "net/http_client.h"

namespace engram {

// Sets config->initial_cluster, and what else the kind of discovery implies. Does nothing without
// discovery flags. Waits for the other members until `interrupted`, then returns Cancelled.
absl::Status DiscoverCluster(const net::Interrupt& interrupted, Config* config);

}  // namespace engram
