// Rolls up segments and shortens the log, on schedule (maintenance::Housekeeper does the work). One
// thread. Requires an attached tracker.
#pragma once

#include "agent/context.h"
#include "agent/timeline_tracker.h"
#include "maintenance/housekeeper.h"
#include "maintenance/news.h"

namespace agent {

class RollUpJob {
 public:
  RollUpJob(const Context& context, TimelineTracker& tracker, TimelineWriters& writers);

  // The pause before the first step. The schedule outlasts the process, or a keeper that restarts
  // often would never roll up.
  base::Duration Resume();
  base::Duration Step();

 private:
  // Saves when the next pass is due, and returns `pause`.
  base::Duration Schedule(base::Duration pause) const;

  const Context& context_;
  maintenance::Housekeeper housekeeper_;
  maintenance::News news_;
  base::Duration retry_after_{0};  // 0: the last pass succeeded
};

}  // namespace agent
