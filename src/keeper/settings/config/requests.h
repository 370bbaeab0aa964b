// What a policy costs in requests to a bucket. Pure functions; any thread.
#pragma once

#include "config/config.h"

namespace config {

// A backlog keeps no segment open for longer than this.
inline constexpr Duration kLongSegmentInterval = std::chrono::seconds(5);

// Between the segments of a keeper while another keeps the bucket current. It stays within the RPO
// that counts as protected. Longer intervals than `production`'s cost too little to be stretched.
Duration StandbyInterval(const Policy& policy);

struct MonthlyRequests {
  double writes = 0;  // PUT and LIST, which services price alike
  double reads = 0;   // GET and HEAD
};

// Of one keeper in 30 days, for a cluster that is never idle. `first`: no other keeper keeps the
// bucket current. bench/keeper/offsite compares this estimate with a count.
MonthlyRequests RequestsOfKeeper(const Policy& policy, bool first);

// How the store's service bills more than the keeper keeps; empty if nothing of the kind is known.
std::string BillingWarning(const Store& store);

}  // namespace config
