// Collects the facts from which this member's fitness to lead follows. Raft loop.
#pragma once

#include <cstdint>

#include "base/clock.h"
#include "member/apply/state_machine.h"
#include "member/apply_loop.h"
#include "member/db_trust.h"
#include "member/fitness.h"
#include "member/options.h"
#include "member/status.h"

namespace member {

class FitnessMonitor {
 public:
  // The references outlive the monitor.
  struct Parts {
    const MemberOptions& options;
    raft::NodeId id = raft::kNoNode;
    StateMachine& state;  // only its thread-safe parts
    const ApplyLoop& apply;
    const DbTrust& trust;
    const MemberStatus& status;
  };
  explicit FitnessMonitor(const Parts& parts) : parts_(parts) {}

  void OnWalSync(base::Duration took, base::Duration now);
  void OnLeaderHeard(base::Duration now);
  // Once a tick. The waits are those of the running WAL write and .snap file; zero without one.
  Fitness Assess(base::Duration now, base::Duration wal_wait, base::Duration snap_file_wait);
  // As of the last Assess. See MemberStatus.
  bool stuck_on_disk() const { return stuck_on_disk_; }
  bool WaitsOutStall(base::Duration now) const { return !left_behind_ && now < stall_ends_; }

 private:
  base::Duration DbWait(base::Duration now);

  const Parts parts_;
  bool stuck_on_disk_ = false;
  // Of the last time that it was stuck.
  base::Duration stuck_since_{};
  base::Duration stall_ends_ = base::Duration::min();  // with the time for an election after it
  bool left_behind_ = false;
  int slow_syncs_ = 0;
  base::Duration last_sync_{};
  uint64_t durable_index_ = 0;
  base::Duration db_idle_at_ = parts_.options.clock->Monotonic();  // or last made progress
};

}  // namespace member
