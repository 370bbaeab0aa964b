#include "agent/rights_job.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "base/log.h"
#include "capture/cluster.h"
#include "capture/quorum.h"

namespace agent {
namespace {

// AuthStatus costs the cluster a raft entry.
constexpr base::Duration kAskRightsEveryMin = std::chrono::seconds(1);
constexpr base::Duration kAskRightsEveryMax = std::chrono::seconds(10);
constexpr base::Duration kAskRightsTimeout = std::chrono::seconds(2);

}  // namespace

Job RightsJob(const Context& context, TimelineTracker& tracker) {
  const base::Duration every =
      std::clamp(context.cluster.policy.segment_every, kAskRightsEveryMin, kAskRightsEveryMax);
  return {.step = [&context, &tracker, every, refused = false,
                   last = uint64_t{0}]() mutable -> base::Duration {
    const std::shared_ptr<ActiveTimeline> timeline = tracker.current();
    const base::Duration due = timeline->rights_seen_at() + every;
    if (const base::Duration now = context.env.clock.Monotonic(); now < due) return due - now;

    const absl::StatusOr<uint64_t> rights = tracker.cluster().Rights(kAskRightsTimeout);
    // A cluster that does not respond is reported by the archive and by the verdict.
    if (capture::IsUnreachable(rights.status())) return every;
    if (!std::exchange(refused, !rights.ok()) && refused) {
      LOG_WARN("changes of users and roles are backed up by scheduled snapshots only",
               {"cluster", context.cluster.name}, {"error", rights.status()});
    }
    if (refused) return kAskRightsEveryMax;
    // Another cluster may have taken the endpoint's place.
    if (*rights != last && (!tracker.Check().ok() || tracker.current() != timeline)) return every;
    last = *rights;
    timeline->OnRights(last);
    return every;
  }};
}

}  // namespace agent
