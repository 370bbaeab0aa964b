// What the agent knows of the timeline that the cluster is on: how far the archive has come, the
// last snapshot, and up to which time the stores can restore it. Each timeline gets a new object,
// so a job that finishes late updates one that nobody reads any more. Thread-safe; no call waits
// for I/O.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "agent/proofs.h"
#include "agent/results.h"
#include "agent/state_file.h"
#include "agent/stored_coverage.h"
#include "agent/timeline_writers.h"
#include "agent/triggers.h"
#include "base/mutex.h"
#include "capture/assembler.h"
#include "config/config.h"

namespace agent {

// Why each snapshot of a timeline is suspect, by its first name, if it is or a person has decided
// anything about it.
using SnapshotMarks = std::map<std::string, std::string>;
SnapshotMarks MarksOfSnapshots(const catalog::Inventory& stored, const catalog::Timeline& timeline);

// Makes a snapshot carry on the alarm of one that is suspect because of `why`, unless that is empty
// or it is suspect itself.
void FollowSuspect(const std::string& why, catalog::Object* snapshot);

class ActiveTimeline {
 public:
  // `clock` and `cluster` outlive it.
  ActiveTimeline(const base::Clock& clock, const config::Cluster& cluster,
                 std::shared_ptr<TimelineWriter> writer, StateFile state);

  const catalog::Timeline& id() const { return id_; }
  const std::shared_ptr<TimelineWriter>& writer() const { return writer_; }
  StateFile state() const;
  // Sets the fields about the current timeline.
  void Report(AgentState* out);

  // The cluster continues this timeline, and has come so far.
  void OnMark(const capture::HistoryMark& now);
  // Later timelines of other clusters, by name. Each snapshot records them, and a new one is
  // requested unless the stores have that record already.
  void Outlive(const std::set<std::string>& timelines, bool recorded);
  std::set<std::string> outlived() const;
  // The newest snapshot of it in the stores, by any keeper.
  void OnStoredSnapshot(const catalog::Object& snapshot);
  // NewestStates() of it. One that differs from this keeper's archive calls for a snapshot.
  void OnStoredStates(std::vector<catalog::Object> newest);
  // The revisions at which its snapshots and runs in the stores end.
  void OnStoredEnds(std::set<int64_t> revisions);
  void OnStoredMarks(SnapshotMarks marks);
  SnapshotMarks stored_marks() const;
  // Follows the alarm in the stores, and its acceptance. Returns whether the state has changed.
  bool OnStoredAlarm(const catalog::Inventory& stored);
  // A person has accepted a dispute that this snapshot was part of.
  void OnDistrusted(const catalog::Object& snapshot);

  // --- the archive ---

  // Where the next run begins.
  capture::ArchivePosition ResumeArchive();
  // What it must find from there on, whichever keeper has recorded it.
  std::vector<capture::KnownState> ExpectedStates() const;
  void OnKeysRead(const capture::States& states, const capture::ArchivePosition& position);
  void OnWitness();
  void OnRunEnded();
  // See StateFile::incomplete_until and doubted_members.
  void OnIncomplete(int64_t revision);
  void DoubtMember(uint64_t member_id);
  // The newest revision that a run of this process has a digest of; below 1: none.
  int64_t newest_digested() const;
  void OnRevision(const capture::WholeRevision& revision, uint64_t member_id);
  // Whether the log should reach the stores now: since the last call, writes began after a quiet
  // time, users or roles changed, a witness was recorded, or a run has ended.
  bool TakeHeadWanted();
  // A segment or a snapshot went into the spool.
  void OnSubmitted(std::string name);
  // As capture::ArchiveSink's. OnWatched returns whether the position moved.
  bool OnWatched(const capture::ArchivePosition& position, catalog::Time at);
  void OnCovered(catalog::Time at);
  // The archive continues after `revision`, with the help of `snapshot`. Returns the revisions that
  // neither holds, if there are any.
  std::optional<catalog::Hole> SkipArchiveTo(int64_t revision, const catalog::Object& snapshot);

  // --- snapshots ---

  void RequestSnapshot(std::string why);
  // catalog::Object::rights of the cluster. A change goes into the log's head, and calls for a
  // snapshot.
  void OnRights(uint64_t rights);
  // When this process last saw them.
  std::optional<catalog::Time> LastSawRights(uint64_t rights) const;
  base::Duration rights_seen_at() const;  // by the steady clock
  enum class SnapshotNeed { kNone, kScheduled, kRequired };
  SnapshotNeed NeedForSnapshot() const;
  // Whether nothing casts doubt on the backups, so that another keeper's snapshot would do.
  bool MaySkipSnapshot() const;
  // Takes that snapshot for the last one, if it is later.
  void AdoptSnapshot(const catalog::Object& snapshot);
  bool has_quorum() const;
  // Returns the snapshot to compare the new one with. Requests that come between the two calls
  // stay open, and so do earlier ones unless it was `taken`.
  std::optional<catalog::Object> BeginSnapshot();
  void EndSnapshot(bool taken);
  // Why the last snapshot is suspect, if no store has it: the next may get there
  // first, or alone, and the alarm must come with it. Otherwise empty.
  std::string UnstoredSuspicion() const;
  // What the snapshot after `previous` is compared with.
  std::vector<Delivery> Deliveries(const std::optional<catalog::Object>& previous) const;
  // catalog::Object::passed of a snapshot with these digests.
  std::vector<catalog::State> Passed(const capture::States& states) const;
  // The snapshot went into the spool.
  void OnSnapshot(const catalog::Object& snapshot);

 private:
  void AddArchiveStateLocked(int64_t revision, events::StateDigest state, uint64_t member_id)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void CoverLocked(catalog::Time at, StoredCoverage& coverage)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void TellWatchedLocked() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void SetAlarmLocked(std::optional<OpenAlarm> alarm) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void SettleCoverageLocked() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const base::Clock& clock_;
  const config::Policy& policy_;
  const catalog::Timeline id_;
  const std::shared_ptr<TimelineWriter> writer_;
  const base::Duration entered_at_;  // by the steady clock

  mutable base::Mutex mutex_;
  StateFile state_ ABSL_GUARDED_BY(mutex_);
  StoredCoverage coverage_ ABSL_GUARDED_BY(mutex_);  // by the steady clock
  // Of the snapshots that the archive does not need, and so does not wait for.
  StoredCoverage snapshot_coverage_ ABSL_GUARDED_BY(mutex_);
  SnapshotTriggers triggers_ ABSL_GUARDED_BY(mutex_);
  std::optional<catalog::Object> newest_stored_ ABSL_GUARDED_BY(mutex_);
  SnapshotMarks stored_marks_ ABSL_GUARDED_BY(mutex_);
  std::set<std::string> outlived_ ABSL_GUARDED_BY(mutex_);
  std::vector<catalog::Object> stored_states_ ABSL_GUARDED_BY(mutex_);
  std::set<int64_t> stored_ends_ ABSL_GUARDED_BY(mutex_);
  // By the steady clock: when the next snapshot may be taken for `incomplete_until`.
  base::Duration completes_from_ ABSL_GUARDED_BY(mutex_) = base::Duration(0);
  ledger::Watched watched_ ABSL_GUARDED_BY(mutex_);
  catalog::Time last_run_watched_ ABSL_GUARDED_BY(mutex_) = catalog::Time(0);
  base::Duration rights_seen_at_ ABSL_GUARDED_BY(mutex_) = base::Duration::min();
  bool rights_await_head_ ABSL_GUARDED_BY(mutex_) = false;
  // The last ones that were seen. Each calls for one snapshot at most.
  uint64_t rights_ ABSL_GUARDED_BY(mutex_) = 0;
  std::map<uint64_t, catalog::Time> rights_watched_ ABSL_GUARDED_BY(mutex_);
  std::set<std::string> storage_versions_ ABSL_GUARDED_BY(mutex_);
  capture::States archive_states_ ABSL_GUARDED_BY(mutex_);
  uint64_t archive_member_ ABSL_GUARDED_BY(mutex_) = 0;  // that sent them
  base::Duration last_revision_at_ ABSL_GUARDED_BY(mutex_);
  bool head_wanted_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace agent
