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
#include "member/log_writer.h"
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
    LogWriter& writer;
    MemberLogStorage& storage;
    const cluster::Membership& membership;
    base::Executor& apply;
    base::Executor& housekeeping;
    RaftInbox& raft;
    MemberStatus& status;
    MemberObserver& observer;
    std::function<void(raft::Index)> on_saved;  // called on the raft loop
    std::function<void(const absl::Status&)> on_fatal;
  };
  explicit Snapshotter(Parts parts);

  // Saves a snapshot at the applied index, unless one is being saved or nothing is new. Any thread.
  void Request();
  // After each batch. Apply loop.
  void OnApplied(uint64_t applied_index);
  // Raft loop.
  void Tick();
  // So much has entered the log while a snapshot waits for the disk that no more should. Raft loop.
  bool IsLogFull() const;
  // For how long that has been so, or a .snap file has been waiting to be written. Raft loop.
  base::Duration DiskWait(base::Duration now) const;

  // The present state for a follower, and room for a leader's. Transport threads; both block.
  absl::StatusOr<peer::OutgoingSnapshot> OpenOutgoing();
  absl::StatusOr<std::unique_ptr<peer::SnapshotSink>> OpenIncoming(raft::Index index);
  // The log is retained only for a follower that has got its snapshot. Any thread.
  void OnSent(bool ok);
  std::string ReceivedDbPath(raft::Index index) const;
  // Makes the log begin at a received snapshot, durably; `then` follows. `state` is that of the
  // same raft::Ready. Raft loop.
  void SaveReceived(const raft::SnapshotPtr& snapshot, const raft::HardState& state,
                    base::Executor::Task then);

 private:
  class ImageSource;

  void CommitThenSave(uint64_t index);
  // The steps of an own snapshot, each on the raft loop.
  void Save(uint64_t index, const cluster::Membership::View& view);
  void Record(const raft::SnapshotPtr& snapshot);
  void OnRecorded(const raft::Snapshot& snapshot);
  bool GiveUpIfOvertaken(uint64_t index);
  absl::Status WriteSnapFile(const raft::Snapshot& snapshot);
  absl::Status WriteReceived(const raft::Snapshot& snapshot, const raft::HardState& state,
                             wal::Log& log);
  // False if the WAL is retained for a follower.
  bool TruncateLog(uint64_t index);
  bool FollowerIsCatchingUp() const;
  void ExtendCatchUp();

  const Parts parts_;
  std::atomic<bool> running_{false};
  // The log begins where `snapshot restore` left it. Apply loop.
  bool at_restore_point_;

  std::atomic<int> being_sent_{0};
  std::atomic<base::Duration> catch_up_until_{};
  std::atomic<base::Duration> report_due_{};  // of the last send that has ended
  std::atomic<uint64_t> received_count_{0};
  // Raft loop.
  raft::Index received_index_ = 0;  // of the newest received snapshot, perhaps not saved yet
  std::optional<base::Duration> snap_file_begun_;
  std::optional<base::Duration> log_full_since_;
  uint64_t wal_reads_seen_ = 0;
  std::optional<uint64_t> retained_since_bytes_;  // MemberStatus::wal_bytes when retention began
};

}  // namespace member
