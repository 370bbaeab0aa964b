// How far this member's db can be trusted, as the corruption checks have found. Thread-safe.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <set>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "base/clock.h"
#include "base/mutex.h"
#include "member/options.h"
#include "raft/types.h"

namespace member {

// What a member tells others beside its hash, so that they know what the hash is worth.
struct DbStanding {
  bool unconfirmed = false;  // it checks at start, and no majority has had its data since
  // It has its db from this member, and no majority of independent dbs has agreed since.
  raft::NodeId copy_of = raft::kNoNode;
  bool disputed = false;  // see DbTrust::disputed; only in the response of a peer

  bool settled() const { return !unconfirmed && copy_of == raft::kNoNode; }
};

// What a member began with that starts for the first time after a restore.
struct RestorePoint {
  int64_t revision = 0;
  std::vector<raft::NodeId> peers;  // those that were to be restored from the same snapshot
};

// Keep DbStanding::copy_of across restarts. The first is called before the copy is installed.
absl::Status RememberDbCopy(const MemberOptions& options, raft::NodeId source);
absl::Status ForgetDbCopy(const MemberOptions& options);

class DbTrust {
 public:
  explicit DbTrust(const MemberOptions& options);

  // The check at start lets the member serve, if only for lack of peers to compare with.
  void MarkVerified() { verified_ = true; }
  bool verified() const { return verified_; }
  // The scrub has found a damaged page, whose next reader would end the member.
  void set_damaged(bool damaged) { damaged_ = damaged; }
  bool damaged() const { return damaged_; }
  // These peers have other data, and no majority tells which is right.
  void SetDisputedBy(std::set<raft::NodeId> peers);
  bool disputed() const;
  // A peer that asks for a repair has given up its side of a dispute.
  bool MayRepair(raft::NodeId peer) const;
  // A majority has the data that this member had at `applied_index` or later.
  void Confirm(raft::Index applied_index);
  // Before the db of a snapshot at `index` is installed. It waits for the disk, as Confirm does.
  absl::Status OnCopyReceived(raft::NodeId from, raft::Index index);
  DbStanding standing() const;

  // `to` needs a raft snapshot or a repair, and this member may not send its db.
  void OnSnapshotWithheld(raft::NodeId to);
  // Whether that has happened within the last request timeout.
  bool IsAwaitedBy(raft::NodeId id) const;

  // Set before the member runs. It has no peers after any other start.
  void set_restore_point(RestorePoint point) { restore_point_ = std::move(point); }
  const RestorePoint& restore_point() const { return restore_point_; }

 private:
  const MemberOptions& options_;
  RestorePoint restore_point_;
  std::atomic<bool> verified_;
  std::atomic<bool> damaged_ = false;
  base::Mutex file_mutex_;  // taken first; the raft loop takes only the other
  mutable base::Mutex mutex_;
  DbStanding standing_ ABSL_GUARDED_BY(mutex_);
  std::set<raft::NodeId> disputed_by_ ABSL_GUARDED_BY(mutex_);
  raft::Index copied_index_ ABSL_GUARDED_BY(file_mutex_) = 0;
  std::map<raft::NodeId, base::Duration> withheld_at_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace member
