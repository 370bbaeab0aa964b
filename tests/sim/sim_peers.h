// The other members as src/repair sees them, over the simulated network. It stands in for their
// repair routes. Needs the fiber of `others`.
#pragma once

#include <memory>

#include "repair/peers.h"
#include "sim/sim_others.h"

namespace sim {

std::unique_ptr<repair::Peers> NewSimPeers(Cluster& cluster, Machine& machine, SimOthers& others,
                                           const wal::Metadata& own);

}  // namespace sim
