// Takes snapshots, on schedule and on request: downloads one, compares it with what else is known
// of the cluster, and submits it to the spool. Thread-safe; one snapshot at a time, Step() from one
// thread. Requires an attached tracker.
#pragma once

#include <atomic>
#include <functional>
#include <optional>
#include <set>
#include <string>

#include "absl/status/statusor.h"
#include "agent/alarm_relay.h"
#include "agent/context.h"
#include "agent/results.h"
#include "agent/source_throttle.h"
#include "agent/timeline_tracker.h"
#include "agent/work_sharing.h"
#include "base/mutex.h"
#include "capture/full.h"
#include "capture/known_rows.h"

namespace agent {

class SnapshotJob {
 public:
  // `kubernetes_version` is called for each snapshot's record.
  SnapshotJob(const Context& context, TimelineTracker& tracker, TimelineWriters& writers,
              WorkSharing& sharing, std::function<std::string()> kubernetes_version);

  base::Duration Step();
  // Begins after the call.
  absl::StatusOr<BackupResult> Take(const SnapshotProgress& progress);
  // The same at full speed, which also goes for one that is under way. Like a scheduled one, it is
  // refused for a while after one that found no room.
  absl::StatusOr<BackupResult> TakeUrgently();

  // How values were encrypted in the last one; see capture::Examination.
  std::set<std::string> encryptions() const;
  void Report(AgentState* out) const;

 private:
  struct Request {
    SnapshotProgress progress = {};
    bool scheduled = false;
  };
  struct Download {
    capture::Full full;
    std::string strain;
    // The state from before a compaction that it cannot have grown from.
    std::optional<capture::KnownRows::Origin> contradicts;
    std::string rows;  // its own, encoded, where no run saves them
  };
  // The last snapshot did not fit into the spool, or onto its disk.
  struct NoRoom {
    absl::Status why;
    uint64_t room_bytes = 0;  // at that time
    base::Duration pause{0};
    base::Duration until{0};  // by the steady clock
  };
  bool IsDue(ActiveTimeline& timeline);
  uint64_t RoomBytes() const;
  absl::StatusOr<BackupResult> TakeIfThereIsRoom(const Request& request);
  absl::StatusOr<BackupResult> TakeLocked(const Request& request);
  // Nothing where the snapshot turned out to be of another history than the timeline's.
  absl::StatusOr<std::optional<BackupResult>> TakeOn(ActiveTimeline& timeline,
                                                     const std::optional<catalog::Object>& previous,
                                                     const Request& request);
  absl::StatusOr<Download> DownloadFromAnyMember(const std::optional<catalog::Object>& previous,
                                                 const Request& request);
  absl::Status InspectRows(const bolt::ReadTx& db, const capture::Examination& examination,
                           uint64_t member_id, Download* download) const;
  catalog::Object Describe(const ActiveTimeline& timeline, const Download& download) const;
  // Returns whether the snapshot is of another history.
  bool Prove(const ActiveTimeline& timeline, const Download& download,
             const std::optional<catalog::Object>& previous, catalog::Object* object) const;
  absl::Status ProveByRpc(const capture::Full& full, catalog::Object* object) const;
  absl::Status Submit(const ActiveTimeline& timeline, const capture::Full& full,
                      const catalog::Object& object);

  const Context& context_;
  TimelineTracker& tracker_;
  TimelineWriters& writers_;
  WorkSharing& sharing_;
  const std::function<std::string()> kubernetes_version_;
  JobError error_;
  std::atomic<int> urgent_ = 0;  // calls of TakeUrgently

  // Of the thread that calls Step(); by the steady clock.
  base::Duration retry_at_{0};
  base::Duration poll_at_{0};

  base::Mutex taking_mutex_;  // held while one is taken; before the tracker's
  SourceThrottle throttle_;
  AlarmRelay relay_;
  std::optional<NoRoom> no_room_;  // under taking_mutex_
  mutable base::Mutex mutex_;
  std::set<std::string> encryptions_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace agent
