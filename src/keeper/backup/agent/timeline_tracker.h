// Follows which timeline the cluster is on (history.h decides), and keeps the state file.
// Thread-safe; blocking.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "agent/active_timeline.h"
#include "agent/context.h"
#include "agent/history.h"
#include "agent/timeline_writers.h"
#include "base/mutex.h"
#include "capture/cluster.h"

namespace agent {

class TimelineTracker {
 public:
  TimelineTracker(const Context& context, TimelineWriters& writers)
      : context_(context), writers_(writers) {}

  // Connects to the cluster and enters its timeline. One call at a time, until one succeeds.
  absl::Status Attach();
  // Null before that.
  std::shared_ptr<ActiveTimeline> current() const;
  // Requires current().
  capture::Cluster& cluster() const { return *cluster_; }

  // Whether the stores held a snapshot, of any timeline, when they were last read.
  bool was_backed_up() const { return was_backed_up_; }
  // For capture::Cluster::Expect; empty until the stores or the state file were read.
  capture::ExpectedHistory expected() const;

  // Calls the cluster, and enters another timeline if it does not continue the current one.
  // Unavailable where that cannot be told.
  absl::Status Check();
  // The same, when its data has shown that `ended` is over.
  absl::Status OnDiverged(const ActiveTimeline& ended, const std::string& why);
  // Ends the current timeline if the stores have two histories on it, so that the running cluster
  // gets one of its own, and a person is asked. Reads the stores only where Observe has left
  // doubts: any, or those that two readings in a row had, unlike the ends of growing runs. A
  // failure is logged, and must not keep a snapshot from being taken.
  enum class Doubts { kLasting, kAll };
  void EndIfForked(Doubts which);
  // The same with a catalog that was just read, whatever the doubts. Returns why it was ended;
  // empty: it has one history.
  absl::StatusOr<std::string> EndIfForked(const repository::Repository& stored);
  // Takes note of what the stores hold, which other keepers may have added to.
  void Observe(const catalog::Inventory& stored);
  // Reads them for that, and returns what they hold.
  absl::StatusOr<catalog::Inventory> ObserveStores();

  // The parts of the state file that belong to no timeline. Setting them saves nothing.
  RetentionRun retention() const;
  void SetRetention(const RetentionRun& run);
  maintenance::ClockState clock() const;
  void SetClock(const maintenance::ClockState& state);
  // A failure is logged: the file is a cache.
  void Save();

 private:
  absl::Status CheckLocked() ABSL_EXCLUSIVE_LOCKS_REQUIRED(history_mutex_);
  absl::StatusOr<capture::HistoryMark> CallCluster(const capture::ExpectedHistory& expected)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(history_mutex_);
  // The same, where no backup is known. Unavailable if the endpoints lag behind a quorum.
  absl::StatusOr<capture::HistoryMark> CallFirstTime()
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(history_mutex_);
  // `seen` is what the cluster said when it was found to have `diverged`, if it was called then.
  absl::Status Choose(const std::optional<StateFile>& remembered, const std::string& diverged,
                      const std::optional<capture::HistoryMark>& seen = std::nullopt)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(history_mutex_);
  // Adds to foreign_ the later timelines whose data the cluster of the current one does not have.
  void FindForeignTimelines(const catalog::Inventory& stored, const capture::HistoryMark& now)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(history_mutex_);
  void ObserveHistories(const catalog::Inventory& stored, ActiveTimeline& timeline);
  absl::Status Enter(const TimelineChoice& choice) ABSL_EXCLUSIVE_LOCKS_REQUIRED(history_mutex_);
  // Also reads `ended`, unless that is null.
  absl::StatusOr<catalog::Inventory> LoadStored(base::Duration timeout,
                                                std::set<catalog::Timeline>* ended = nullptr) const;

  const Context& context_;
  TimelineWriters& writers_;
  std::unique_ptr<capture::Cluster> cluster_;  // constant once there is a current timeline
  std::atomic<bool> superseded_ = false;       // the stores have a later timeline
  std::atomic<bool> was_backed_up_ = false;
  // HasReturned() of the current timeline: its cluster is backed up even beside the recovered one.
  std::atomic<bool> returned_ = false;

  // In the order in which they are taken.
  base::Mutex history_mutex_;  // held while the timeline is checked or chosen
  base::Mutex save_mutex_;     // so that no older state overwrites a newer one
  mutable base::Mutex mutex_;
  std::shared_ptr<ActiveTimeline> current_ ABSL_GUARDED_BY(mutex_);
  // What the stores expect, where that is not the current timeline.
  std::optional<capture::HistoryMark> expected_ ABSL_GUARDED_BY(mutex_);
  std::vector<std::string> passed_over_ ABSL_GUARDED_BY(history_mutex_);  // as it was logged
  std::set<catalog::Timeline> foreign_ ABSL_GUARDED_BY(history_mutex_);   // as in HistoryEvidence
  // By the names of two objects that differ where one of them ends, or that the catalog cannot
  // compare there.
  enum class Doubt { kNew, kLasting, kRead };
  std::map<std::pair<std::string, std::string>, Doubt> doubts_ ABSL_GUARDED_BY(mutex_);
  RetentionRun retention_ ABSL_GUARDED_BY(mutex_);
  maintenance::ClockState clock_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace agent
