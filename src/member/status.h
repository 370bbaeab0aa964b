// What the loops of a member publish about themselves. Each field has one writer; any thread reads.
#pragma once

#include <atomic>
#include <cstdint>

#include "base/clock.h"
#include "member/fitness.h"

namespace member {

struct MemberStatus {
  // Written by the raft loop.
  std::atomic<uint64_t> leader{0};
  std::atomic<uint64_t> term{0};
  std::atomic<bool> is_leader{false};
  std::atomic<uint64_t> committed_index{0};
  std::atomic<uint64_t> snapshot_index{0};  // of the newest snapshot in the WAL, own or received
  std::atomic<uint64_t> wal_bytes{0};       // written since the start
  std::atomic<base::Duration> last_tick{};
  std::atomic<Fitness> fitness{Fitness::kFit};
  // A read of applied state is linearizable without a ReadIndex request: the only voter leads and
  // has applied an entry of its term.
  std::atomic<bool> read_now{false};
  std::atomic<bool> is_learner{false};

  // Written by the apply loop.
  std::atomic<uint64_t> applied_index{0};
  std::atomic<uint64_t> applied_term{0};

  // Set by whoever meets a fatal error. Nothing is written or acknowledged afterwards.
  std::atomic<bool> failed{false};
};

// No tick for a while: the process or its disk stands still, or did until now. Whoever led may have
// been replaced and not know it.
inline bool IsStalled(const MemberStatus& status, base::Duration now, base::Duration tick) {
  constexpr int kMissedTicks = 3;
  return now - status.last_tick.load() > kMissedTicks * tick;
}

}  // namespace member
