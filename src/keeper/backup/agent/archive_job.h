// Keeps the archive going: begins one run after another (capture::Archiver), submits its segments,
// and closes gaps with a snapshot. Step() and Finish() from one thread, the rest from any. Requires
// an attached tracker.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <set>
#include <string>

#include "agent/context.h"
#include "agent/results.h"
#include "agent/snapshot_job.h"
#include "agent/timeline_tracker.h"
#include "agent/work_sharing.h"
#include "capture/archiver.h"

namespace agent {

// Called on the archive's thread for each revision as soon as it is complete. Revisions may repeat
// after a restart, and jump after a gap.
using RevisionObserver =
    std::function<void(const catalog::Timeline&, const capture::WholeRevision&)>;

class ArchiveJob final : private capture::ArchiveSink {
 public:
  // `observer` may be empty.
  ArchiveJob(const Context& context, TimelineTracker& tracker, SnapshotJob& snapshots,
             const WorkSharing& sharing, RevisionObserver observer);

  // Waits for the watch for up to a second.
  base::Duration Step();
  // Makes a Step() that waits return.
  void Interrupt();
  // Submits the open segment and ends the watch.
  void Finish();

  void Report(AgentState* out) const;

 private:
  absl::Status StartWatch();
  absl::Status AfterWatch(const capture::ArchiveEnd& end);
  absl::Status AfterOtherState(const capture::ArchiveEnd& end);
  // `past_snapshot`: the archive continues after the snapshot, not after the compacted revision.
  absl::Status CloseGap(bool past_snapshot);
  base::Duration Retry(const absl::Status& why);

  // capture::ArchiveSink
  std::string NewPath(const std::string& name) override;
  absl::Status Segment(catalog::Object object, const std::string& path) override;
  void Seen(const capture::WholeRevision& revision, uint64_t member_id) override;
  void KeysRead(const capture::States& states, const capture::ArchivePosition& position) override;
  absl::Status Witness(const catalog::Witness& witness) override;
  void Rows(const capture::KnownState& state, const events::LiveRows& rows) override;
  void LeaseUnknown(int64_t revision) override;
  void Rights(uint64_t rights) override;
  void Watched(const capture::ArchivePosition& position, base::Duration at) override;
  void Covered(base::Duration at) override;
  base::Duration LongerInterval() override;

  const Context& context_;
  TimelineTracker& tracker_;
  SnapshotJob& snapshots_;
  const WorkSharing& sharing_;
  const RevisionObserver observer_;
  JobError error_;
  std::atomic<uint64_t> gaps_ = 0;
  std::atomic<uint64_t> events_ = 0;

  std::shared_ptr<ActiveTimeline> timeline_;  // of the watch; may no longer be the current one
  int gap_attempts_ = 0;                      // since the last segment
  capture::ReadBudget read_budget_;
  // After members were found to disagree: the one that stands alone, and what is not looked for
  // again.
  uint64_t avoided_member_ = 0;
  std::set<events::StateDigest> disputed_;
  std::mutex mutex_;  // held to replace archiver_, and by Interrupt()
  std::unique_ptr<capture::Archiver> archiver_;
};

}  // namespace agent
