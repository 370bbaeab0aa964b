// Runs drills on schedule, and again after a failure. The schedule and the last result survive a
// restart. One thread.
#pragma once

#include <functional>
#include <optional>

#include "agent/context.h"
#include "agent/daemon_files.h"
#include "agent/monitor.h"

namespace agent {

// Runs one drill of the cluster, and waits for it with Scheduler::Sleep. Nothing when the agent
// stops first.
using DrillRunner = std::function<std::optional<DrillResult>(const config::Cluster&, Scheduler&)>;

class DrillJob {
 public:
  // Requires a cluster with a drill schedule.
  DrillJob(const Context& context, Monitor& monitor, DrillRunner runner);

  base::Duration Step();

 private:
  bool RepetitionIsDue(const DrillResult& failed, catalog::Time now) const;
  void Record(const DrillResult& result, catalog::Time counted_from);
  void Save() const;

  const Context& context_;
  Monitor& monitor_;
  const DrillRunner runner_;
  DrillRecord record_;
};

}  // namespace agent
