// Asks for changes of users and roles while the archive does not, because no key is written. It
// waits for no snapshot and no store.
#pragma once

#include "agent/context.h"
#include "agent/scheduler.h"
#include "agent/timeline_tracker.h"

namespace agent {

// Both outlive the job. Requires a current timeline.
Job RightsJob(const Context& context, TimelineTracker& tracker);

}  // namespace agent
