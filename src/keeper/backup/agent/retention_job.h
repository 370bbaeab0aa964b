// Prunes what the retention policy no longer keeps, on schedule. Step() from one thread, Report()
// from any. Requires an attached tracker and a policy with a schedule.
#pragma once

#include <atomic>
#include <cstdint>

#include "absl/status/statusor.h"
#include "agent/context.h"
#include "agent/results.h"
#include "agent/timeline_tracker.h"
#include "maintenance/clock_watch.h"
#include "maintenance/news.h"

namespace agent {

class RetentionJob {
 public:
  RetentionJob(const Context& context, TimelineTracker& tracker, TimelineWriters& writers,
               maintenance::ClockWatch& clock_watch)
      : context_(context), tracker_(tracker), writers_(writers), clock_watch_(clock_watch) {}

  base::Duration Step();
  void Report(AgentState* out) const;

 private:
  absl::StatusOr<RetentionRun> Prune();
  void LogChange(const std::string& stopped);

  const Context& context_;
  TimelineTracker& tracker_;
  TimelineWriters& writers_;
  maintenance::ClockWatch& clock_watch_;
  maintenance::News news_;
  base::Duration recheck_after_{0};  // while the plan is stopped; zero otherwise
  std::atomic<uint64_t> pruned_objects_ = 0;
  std::atomic<uint64_t> pruned_bytes_ = 0;
};

}  // namespace agent
