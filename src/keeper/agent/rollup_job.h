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

  base::Duration every() const { return housekeeper_.every(); }
  base::Duration Step();

 private:
  const Context& context_;
  maintenance::Housekeeper housekeeper_;
  maintenance::News news_;
};

}  // namespace agent
