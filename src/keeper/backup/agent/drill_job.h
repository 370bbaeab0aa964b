// Runs a drill as soon as the verdict needs one: when none has passed with the present set-up, when
// that one is an interval old, and when the last one failed. Any keeper's drill counts, so keepers
// take turns and look into the stores before they begin. The back-off survives a restart. One
// thread.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "agent/context.h"
#include "agent/daemon_files.h"
#include "agent/monitor.h"
#include "maintenance/news.h"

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
  bool PauseIsOver(const Verdict& verdict, const StoreSummary& stores, catalog::Time now) const;
  // Why this keeper cannot drill; empty: it can.
  std::string Obstacle(const catalog::Object& snapshot) const;
  bool IsOwnTurn(const Verdict& verdict, const StoreSummary& stores);
  void Run(const StoreSummary& stores);
  void Record(const DrillResult& result);
  void Save() const;

  const Context& context_;
  Monitor& monitor_;
  const DrillRunner runner_;
  DrillRecord record_;
  maintenance::News obstacle_;
  // By the steady clock: when this keeper's turn comes for the drill that is due.
  std::optional<base::Duration> turn_at_;
};

}  // namespace agent
