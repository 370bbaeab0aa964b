// Raft snapshots of one member: when they are recorded, how much of the log is kept after them, and
// the files of those that are sent and received. Each function names its thread.
//
//   due ──▶ the db commits up to the index ──▶ .snap file ──▶ WAL record ──▶ the log is truncated
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "cluster/membership.h"
#include "member/apply_loop.h"
#include "member/bootstrap.h"
#include "member/consensus.h"
#include "member/log_storage.h"
#include "member/options.h"
#include "mvcc/backend.h"
#include "peer/transport.h"
#include "wal/log.h"

namespace member {

class Snapshotter {
 public:
  // All of them outlive the snapshotter.
  struct Parts {
    const MemberOptions& options;
    const DataPaths& paths;
    mvcc::Backend& backend;
    wal::Log& log;
    MemberLogStorage& storage;
    const cluster::Membership& membership;
    ApplyLoop& apply;
    Consensus& consensus;
  };
  // `on_saved` is called on the consensus thread with the index of each snapshot of this member.
  Snapshotter(Parts parts, std::function<void(uint64_t index)> on_saved);

  // Of the newest snapshot in the WAL, own or received. Any thread.
  uint64_t index() const { return index_.load(); }

  // After each batch, on the thread that applied it.
  void OnApplied(uint64_t applied_index);
  // Consensus thread.
  void Tick();

  // The present state for a follower, and room for a leader's. Transport threads; both block.
  absl::StatusOr<peer::OutgoingSnapshot> OpenOutgoing();
  absl::StatusOr<std::unique_ptr<peer::SnapshotSink>> OpenIncoming(raft::Index index);
  // Writes what must be durable before the WAL records a received snapshot. Consensus thread.
  absl::Status SaveReceived(const raft::Snapshot& snapshot);
  // Its db has taken the place of the member's. Consensus thread.
  void OnInstalled(uint64_t index) { index_.store(index); }

 private:
  class ImageSource;

  void CommitThenSave(uint64_t index);
  absl::Status Save(uint64_t index, const cluster::Membership::View& view);
  void TruncateLog(uint64_t index);
  bool FollowerIsCatchingUp() const;
  void ExtendCatchUp();

  const Parts parts_;
  const std::function<void(uint64_t)> on_saved_;
  std::atomic<uint64_t> index_;
  std::atomic<bool> running_{false};
  // The log begins where `snapshot restore` left it. Applying thread.
  bool at_restore_point_;

  std::atomic<int> being_sent_{0};
  std::atomic<base::Duration> catch_up_until_{};
  std::atomic<uint64_t> received_count_{0};
  // Consensus thread.
  uint64_t wal_reads_seen_ = 0;
  std::optional<uint64_t> retained_since_bytes_;  // wal::Log::written_bytes() when retention began
};

}  // namespace member
