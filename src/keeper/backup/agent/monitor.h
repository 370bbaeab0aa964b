// Keeps the evidence for the daemon's verdict on one cluster current, and decides how often
// the stores are read for it. Step() and Finish() from one thread, the rest from any.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "agent/context.h"
#include "agent/mounts.h"
#include "agent/results.h"
#include "agent/timeline_tracker.h"
#include "agent/verdict.h"
#include "agent/work_sharing.h"
#include "base/mutex.h"
#include "capture/cluster.h"
#include "config/config.h"
#include "repository/setup.h"

namespace agent {

// A bucket bills a reading however fast it is. So it counts as slow enough to be repeated only once
// in a snapshot's interval.
base::Duration CostOfReading(base::Duration took, const config::Policy& policy,
                             const AgentState& state);
// How long the stores are left alone after a reading that ended `since_event` after the last new
// timeline, new risk, or snapshot during a risk. `settled`: the cluster is protected.
base::Duration PauseAfterReading(base::Duration took, bool settled, base::Duration since_event);

struct AgentReport {
  AgentState state;
  Verdict verdict;
  bool judged = false;  // the stores and the cluster were asked at least once
};

class Monitor {
 public:
  static constexpr base::Duration kStepEvery = std::chrono::milliseconds(500);

  // `state` is thread-safe and waits for no I/O.
  Monitor(const Context& context, TimelineTracker& tracker, WorkSharing& sharing,
          std::function<AgentState()> state);

  base::Duration Step();
  // Withdraws the problems that `status` was told of.
  void Finish() { PublishProblems({}); }

  // Waits for neither the stores nor the cluster.
  AgentReport report();
  // Whether a copy is damaged or missing that another store has.
  bool SeesDamagedCopies();
  absl::StatusOr<StoreSummary> stores();
  // Whether the last reading of the stores began after that time of the steady clock. If not, the
  // next step reads them.
  bool HasReadSince(base::Duration time);
  // The next step reads the stores.
  void RequestReading();
  void OnDrill(const DrillResult& result);
  // Why the heartbeat URL cannot be called; empty: it can.
  void SetHeartbeatProblem(std::string problem);
  // What is wrong with this keeper's stores as a whole; empty: nothing.
  void SetSetupProblem(std::string problem);

 private:
  absl::StatusOr<StoreSummary> ReadStores();
  void RequestSufficientSnapshot(const StoreSummary& summary, ActiveTimeline& timeline);
  void NoteEvent(const AgentReport& now);
  void NoteTested(const StoreSummary& summary);
  void NoteDelivered(const AgentState& state);
  int64_t TakeDueRevision(const catalog::Timeline& timeline);
  void PublishProblems(const std::vector<std::string>& problems);

  const Context& context_;
  TimelineTracker& tracker_;
  WorkSharing& sharing_;
  const std::function<AgentState()> state_;

  // Of the thread in Step(); times by the steady clock.
  std::optional<base::Duration> read_at_;
  base::Duration read_took_{0};
  base::Duration call_at_{0};
  AgentReport last_report_;
  base::Duration event_at_{0};
  std::optional<base::Duration> sufficient_snapshot_requested_at_;
  std::unique_ptr<capture::Cluster> opened_;
  std::optional<std::vector<std::string>> published_;  // none: the file is an earlier process's
  base::Duration published_at_{0};
  std::optional<base::Duration> tested_saved_at_;
  // How far a store had the archive at a time when it had all snapshots.
  struct Delivered {
    catalog::Timeline timeline;
    int64_t revision = 0;
    base::Duration at{0};
  };
  std::optional<Delivered> delivered_;
  StaleMounts stale_mounts_;
  std::vector<std::string> stale_stores_;  // what it found last

  base::Mutex mutex_;
  Evidence evidence_ ABSL_GUARDED_BY(mutex_);
  std::optional<DrillResult> own_drill_ ABSL_GUARDED_BY(mutex_);  // it may not have been saved
  std::string heartbeat_problem_ ABSL_GUARDED_BY(mutex_);
  std::string setup_problem_ ABSL_GUARDED_BY(mutex_);
  // By the steady clock.
  std::optional<base::Duration> reading_began_ ABSL_GUARDED_BY(mutex_);
  std::optional<base::Duration> reading_wanted_since_ ABSL_GUARDED_BY(mutex_);
  // The stores lacked what the daemon had put there, so its own measure of the RPO is void.
  bool stores_lost_data_ ABSL_GUARDED_BY(mutex_) = false;
  // By the steady clock: when the reading of the stores that is under way counts as hung.
  std::optional<base::Duration> reading_due_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace agent
