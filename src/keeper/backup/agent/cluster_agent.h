// Backs up one cluster: a TimelineTracker, and jobs on a Scheduler (README.md). The daemon calls
// Run(); a single command calls TakeSnapshot() or TakeBundle() alone. Thread-safe.
#pragma once

#include <memory>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "agent/archive_job.h"
#include "agent/drill_job.h"
#include "agent/monitor.h"
#include "agent/results.h"
#include "agent/scheduler.h"
#include "config/config.h"
#include "repository/setup.h"

namespace agent {

struct AgentOptions {
  RevisionObserver on_revision = {};
  DrillRunner run_drill = {};  // empty: no scheduled drills
  bool monitors = true;  // false: the stores are not read for the verdict, which stays "unknown"
  base::Duration housekeeping_pause_min{0};  // for a benchmark that fills a store
};

class ClusterAgent {
 public:
  // `config` and the cluster in it outlive the agent. Makes no connection.
  static absl::StatusOr<std::unique_ptr<ClusterAgent>> Create(repository::Environment env,
                                                              const config::Config& config,
                                                              const config::Cluster& cluster,
                                                              AgentOptions options = {});
  ~ClusterAgent();

  // Tries to lock the cluster's part of the state directory, for the life of the agent. False while
  // another process has it.
  absl::StatusOr<bool> Own();
  // Owns, resumes the spool's uploads, connects and finds the timeline. Does nothing once it has
  // succeeded. Unavailable when the cluster or every store is unreachable; FailedPrecondition when
  // another process owns the state.
  absl::Status Attach();

  // Both attach if need be, begin after the call, and return once the object is in the spool.
  absl::StatusOr<BackupResult> TakeSnapshot(const SnapshotProgress& progress = {});
  absl::StatusOr<BundleResult> TakeBundle();
  // Waits until an object that one of them returned is in every store of the configuration.
  absl::Status WaitStored(const std::string& name, base::Duration timeout);
  // Makes a snapshot due. Ignored before the agent is attached.
  void RequestSnapshot(const std::string& why);

  // One more job for Run().
  void AddJob(Job job);
  // Runs the jobs until Stop(), and then gives the spool some seconds to reach the stores.
  void Run();
  // In place of Run(), where the environment has no threads: one step of each job that is due. The
  // first call after Stop() shuts down as Run() does.
  void RunDue();
  void Stop();

  // Waits for neither the stores nor the cluster.
  AgentReport report();
  // Something in the stores may change the verdict, so they are read again at once.
  void RequestReading();
  // As Monitor::SetHeartbeatProblem.
  void SetHeartbeatProblem(std::string problem);
  // As Monitor::SetSetupProblem.
  void SetSetupProblem(std::string problem);
  const Context& context() const;

 private:
  class Impl;
  explicit ClusterAgent(std::unique_ptr<Impl> impl);
  const std::unique_ptr<Impl> impl_;
};

}  // namespace agent
