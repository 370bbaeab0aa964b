#include "config/requests.h"

#include <algorithm>

namespace config {

MonthlyRequests RequestsOfKeeper(const Policy& policy, bool first) {
  using std::chrono::minutes;
  using std::chrono::seconds;
  MonthlyRequests month;
  const auto add = [&](Duration every, double writes, double reads) {
    const double times = std::chrono::duration<double>(std::chrono::days(30)) / every;
    month.writes += times * writes;
    month.reads += times * reads;
  };
  add(minutes(1), 2, 3);  // the log and its head
  add(policy.full_every, 8, 6);
  // Reading the catalog for the verdict, roll-ups and retention.
  add(minutes(10), policy.archive() ? 50 : 15, 300);
  if (!policy.archive()) return month;

  const Duration segment_every =
      first ? policy.segment_every : std::max(policy.segment_every, kLongSegmentInterval);
  add(segment_every, 2, 1);  // itself, its manifest, and reading it for a roll-up
  // The first keeper's log, or the others' looks at it.
  if (policy.segment_every < kLongSegmentInterval) add(seconds(16), 1, 3);
  return month;
}

}  // namespace config
