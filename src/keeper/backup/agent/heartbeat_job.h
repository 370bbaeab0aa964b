// Signs the heads of the current timeline's log, which tell the stores that this keeper is alive
// and how far the archive has watched an idle cluster. Also watches the wall clock. One thread.
// Requires an attached tracker.
#pragma once

#include <cstdint>
#include <optional>

#include "agent/context.h"
#include "agent/timeline_tracker.h"
#include "maintenance/clock_watch.h"

namespace agent {

class HeartbeatJob {
 public:
  HeartbeatJob(const Context& context, TimelineTracker& tracker,
               maintenance::ClockWatch& clock_watch)
      : context_(context), tracker_(tracker), clock_watch_(clock_watch) {}

  base::Duration Step();

 private:
  const Context& context_;
  TimelineTracker& tracker_;
  maintenance::ClockWatch& clock_watch_;
  std::optional<catalog::Timeline> timeline_;  // of the last signing
  base::Duration due_{0};                      // by the steady clock
  uint64_t clock_steps_ = 0;  // at the last signing: another job may notice the next
};

}  // namespace agent
