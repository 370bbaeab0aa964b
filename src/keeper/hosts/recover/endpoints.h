// What Decide() is told of a cluster whose hosts nobody looks at. A pure function, thread-safe.
#pragma once

#include <string>
#include <vector>

#include "capture/cluster.h"
#include "recover/roster.h"

namespace recover {

// A member that does not respond is taken to have lost its data. Beside a quorum, that applies only
// where its own client URL is among the `silent` endpoints: another may be out of this host's
// reach.
Observations ObserveEndpoints(Known known, const capture::ClusterView& view,
                              const std::vector<std::string>& silent);

}  // namespace recover
