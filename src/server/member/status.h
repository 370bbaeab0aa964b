// What the loops of a member publish about themselves. Each field has one writer; any thread reads.
#pragma once

#include <atomic>
#include <cstdint>

#include "member/fitness.h"

namespace member {

struct MemberStatus {
  // Written by the raft loop.
  std::atomic<uint64_t> leader{0};
  std::atomic<uint64_t> term{0};
  std::atomic<bool> is_leader{false};
  std::atomic<uint64_t> committed_index{0};
  // The last entry of the log. Current only while there is no leader.
  std::atomic<uint64_t> leaderless_last_term{0};
  std::atomic<uint64_t> leaderless_last_index{0};
  // The last committed entry that this member's WAL has synced. The db file holds none above it.
  std::atomic<uint64_t> synced_index{0};
  std::atomic<uint64_t> snapshot_index{0};  // of the newest snapshot in the WAL, own or received
  std::atomic<Fitness> fitness{Fitness::kFit};
  // A disk has not responded for a request timeout, and nothing is applied until it does.
  std::atomic<bool> stuck_on_disk{false};
  // It is stuck, or just was, and no leader has gone on without it. So all members may share the
  // stall, and its clients would gain nothing by moving.
  std::atomic<bool> waits_out_stall{false};
  // A read of applied state is linearizable without a ReadIndex request: the only voter leads and
  // has applied an entry of its term.
  std::atomic<bool> read_now{false};
  std::atomic<bool> is_learner{false};

  // Written by the WAL's executor.
  std::atomic<uint64_t> wal_bytes{0};  // written since the start

  // Written by the apply loop.
  std::atomic<uint64_t> applied_index{0};
  std::atomic<uint64_t> applied_term{0};
  // The last entry since the start that asks to change keys, leases, auth or the members.
  std::atomic<uint64_t> last_write_index{0};

  // Set by whoever meets a fatal error. Nothing is written or acknowledged afterwards.
  std::atomic<bool> failed{false};
};

}  // namespace member
