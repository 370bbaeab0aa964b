#include "config/requests.h"

#include <algorithm>

#include "config/units.h"

namespace config {

Duration StandbyInterval(const Policy& policy) {
  if (!policy.archive() || policy.segment_every > std::chrono::seconds(10))
    return policy.segment_every;
  return std::max(kLongSegmentInterval, 2 * policy.segment_every);
}

MonthlyRequests RequestsOfKeeper(const Policy& policy, bool first) {
  using std::chrono::minutes;

  MonthlyRequests month;
  const auto add = [&](Duration every, double writes, double reads) {
    const double times = std::chrono::duration<double>(std::chrono::days(30)) / every;
    month.writes += times * writes;
    month.reads += times * reads;
  };
  add(minutes(1), 4, 3);   // the log, its head, the verdict, and a look for drills
  add(minutes(10), 3, 0);  // a look for the other records
  add(policy.full_every, 8, 6);
  // Reading the catalog for the verdict, roll-ups and retention.
  add(minutes(10), policy.archive() ? 30 : 15, policy.archive() ? 200 : 50);
  if (!policy.archive()) return month;

  const Duration segment_every = first ? policy.segment_every : StandbyInterval(policy);
  add(segment_every, 2, 1);              // itself, its manifest, and reading it for a roll-up
  add(40 * segment_every, 1, 1);         // a chunk of the log
  add(60 * policy.segment_every, 2, 8);  // the first keeper's segments in each listing and reading
  if (!first) add(3 * segment_every, 1, 2);  // a look at that keeper
  return month;
}

std::string BillingWarning(const Store& store) {
  const std::string host =
      LowerCase(store.endpoint.substr(0, store.endpoint.find(':', sizeof "https:")));
  if (host.ends_with(".backblazeb2.com")) {
    return "Backblaze B2 keeps and bills deleted objects, unless the bucket has a lifecycle rule: "
           "set it to keep only the last version";
  }
  if (host.ends_with(".wasabisys.com")) {
    return "Wasabi bills each object for up to 90 days, however soon it is deleted: expect to pay "
           "for all snapshots of that time, or take fewer";
  }
  return "";
}

}  // namespace config
