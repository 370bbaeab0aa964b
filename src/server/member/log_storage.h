// The log as raft reads it. Recent entries are in memory; older ones that a slow follower may still
// need are read back from the WAL, on another executor. Raft loop.
//
//   forgotten | in the WAL only | in memory and in the WAL
//             ^ FirstIndex()    ^ memory().FirstIndex()
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/executor.h"
#include "member/raft_inbox.h"
#include "raft/storage.h"
#include "wal/log.h"

namespace member {

class MemberLogStorage final : public raft::LogStorage {
 public:
  // `conf_state`, which a restart begins from, is the db's. The references outlive this.
  MemberLogStorage(const wal::Log& log, base::Executor& reader, RaftInbox& inbox,
                   raft::HardState hard_state, raft::ConfState conf_state, uint64_t start_index,
                   uint64_t start_term);

  absl::StatusOr<InitialState> Load() override { return initial_; }
  raft::Index FirstIndex() const override { return forgotten_ + 1; }
  raft::Index LastIndex() const override { return memory_.LastIndex(); }
  std::optional<raft::Term> TermAt(raft::Index index) const override;
  // OutOfRange also when the WAL no longer has `low`; raft then sends a snapshot. Unavailable
  // while it is being read; raft asks again at the follower's next response.
  absl::Status Entries(raft::Index low, raft::Index high, uint64_t bytes_max,
                       std::vector<raft::Entry>* out) const override;
  absl::StatusOr<raft::SnapshotPtr> GetSnapshot() override { return memory_.GetSnapshot(); }

  // For appending and for recording snapshots. Entries leave only through the functions below.
  raft::MemoryStorage& memory() { return memory_; }
  // Drops the entries up to `index`, which a snapshot covers, from memory.
  void EvictUpTo(raft::Index index);
  // Stops serving them from the WAL as well.
  void ForgetUpTo(raft::Index index);
  // Replaces the whole log by a received snapshot.
  absl::Status ApplySnapshot(raft::SnapshotPtr snapshot);
  // How often entries were read from the WAL.
  uint64_t wal_reads() const { return wal_reads_; }

 private:
  void StartRead(raft::Index low) const;
  void OnRead(raft::Index low, absl::StatusOr<std::vector<wal::Entry>> stored) const;
  // Null if no chunk has the entry.
  const std::vector<raft::Entry>* ChunkWith(raft::Index index) const;

  const wal::Log& log_;
  base::Executor& reader_;
  RaftInbox& inbox_;
  const InitialState initial_;
  raft::MemoryStorage memory_;
  mutable raft::Index forgotten_;  // below memory_.FirstIndex(); a failed read raises it
  // The terms of forgotten_ and of the entries that are in the WAL only, by first index.
  std::map<raft::Index, raft::Term> evicted_terms_;
  mutable uint64_t wal_reads_ = 0;
  mutable bool reading_ = false;
  mutable std::deque<std::vector<raft::Entry>> chunks_;  // the last reads, none of them empty
};

}  // namespace member
