// Raft snapshots of one member: when they are recorded, how much of the log is kept after them, and
// the files of those that are sent and received. Each function names where it runs.
//
//   due ──▶ the db commits up to the index ──▶ .snap file ──▶ WAL record ──▶ the log is truncated
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/executor.h"
#include "cluster/membership.h"
#include "member/bootstrap.h"
#include "member/log_storage.h"
#include "member/observer.h"
#include "member/options.h"
#include "member/raft_inbox.h"
#include "member/status.h"
#include "mvcc/backend.h"
#include "peer/transport.h"
#include "wal/log.h"
#include "wal/snap_file.h"

namespace member {

class Snapshotter {
 public:
  // The references outlive the snapshotter.
  struct Parts {
    const MemberOptions& options;
    const DataPaths& paths;
    mvcc::Backend& backend;
    wal::Log& log;
    MemberLogStorage& storage;
    const cluster::Membership& membership;
    base::Executor& apply;
    RaftInbox& raft;
    MemberStatus& status;
    MemberObserver& observer;
    // Both are called on the raft loop.
    std::function<void(raft::Index)> on_saved;
    std::function<void(const absl::Status&)> on_fatal;
  };
  explicit Snapshotter(Parts parts);

  // Saves a snapshot at the applied index, unless one is being saved or nothing is new. Any thread.
  void Request();
  // After each batch. Apply loop.
  void OnApplied(uint64_t applied_index);
  // Raft loop.
  void Tick();

  // The present state for a follower, and room for a leader's. Transport threads; both block.
  absl::StatusOr<peer::OutgoingSnapshot> OpenOutgoing();
  absl::StatusOr<std::unique_ptr<peer::SnapshotSink>> OpenIncoming(raft::Index index);
  std::string ReceivedDbPath(raft::Index index) const;
  // Writes the .snap file and the WAL record of a received snapshot. Raft loop.
  absl::Status SaveReceived(const raft::Snapshot& snapshot);

 private:
  class ImageSource;

  void CommitThenSave(uint64_t index);
  absl::Status Save(uint64_t index, const cluster::Membership::View& view);
  absl::Status Record(const wal::SnapFile& snap);
  void TruncateLog(uint64_t index);
  bool FollowerIsCatchingUp() const;
  void ExtendCatchUp();

  const Parts parts_;
  std::atomic<bool> running_{false};
  // The log begins where `snapshot restore` left it. Apply loop.
  bool at_restore_point_;

  std::atomic<int> being_sent_{0};
  std::atomic<base::Duration> catch_up_until_{};
  std::atomic<uint64_t> received_count_{0};
  // Raft loop.
  uint64_t wal_reads_seen_ = 0;
  std::optional<uint64_t> retained_since_bytes_;  // wal::Log::written_bytes() when retention began
};

}  // namespace member
