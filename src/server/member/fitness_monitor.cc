#include "member/fitness_monitor.h"

#include <algorithm>
#include <utility>
#include <vector>

namespace member {
namespace {

constexpr base::Duration kSlowSync = std::chrono::milliseconds(100);
constexpr base::Duration kSlowSyncMemory = std::chrono::seconds(2);

}  // namespace

void FitnessMonitor::OnWalSync(base::Duration took, base::Duration now) {
  slow_syncs_ = took >= kSlowSync ? slow_syncs_ + 1 : 0;
  last_sync_ = now;
}

// A leader whose quorum needs stuck members steps down within two election timeouts.
void FitnessMonitor::OnLeaderHeard(base::Duration now) {
  if (stuck_on_disk_ && now - stuck_since_ > 2 * parts_.options.election_timeout())
    left_behind_ = true;
}

Fitness FitnessMonitor::Assess(base::Duration now, base::Duration wal_wait,
                               base::Duration snap_file_wait) {
  if (now - wal_wait - last_sync_ > kSlowSyncMemory) slow_syncs_ = 0;
  const std::vector<Alarm> alarms =
      parts_.state.alarms().List(static_cast<int>(AlarmType::kCorrupt));
  const base::Duration db_wait = DbWait(now);
  const base::Duration timeout = parts_.options.request_timeout();
  const bool stuck = wal_wait > timeout || (db_wait > timeout && parts_.apply.waits_for_db());
  if (!std::exchange(stuck_on_disk_, stuck) && stuck) {
    stuck_since_ = now;
    left_behind_ = false;
  }
  if (stuck) stall_ends_ = now + timeout;

  const uint64_t committed = parts_.status.committed_index;
  return FitnessOf(
      {.verified = parts_.trust.verified(),
       .named_by_corrupt_alarm = std::ranges::count(alarms, parts_.id, &Alarm::member_id) > 0,
       .damaged = parts_.trust.damaged(),
       .unapplied_entries = committed - std::min(committed, parts_.status.applied_index.load()),
       .backlogged = parts_.apply.backlogged(),
       .slow_syncs = slow_syncs_,
       .wal_wait = wal_wait,
       .db_wait = std::max(db_wait, snap_file_wait)},
      parts_.options.election_timeout());
}

base::Duration FitnessMonitor::DbWait(base::Duration now) {
  const mvcc::Backend& backend = parts_.state.backend();
  const uint64_t durable = backend.durable_index();
  const mvcc::BackendSizes sizes = backend.sizes();
  // A commit that is held waits for the WAL, whose wait is counted by itself.
  const bool idle = sizes.pending_bytes == 0 || sizes.commit_held;
  if (std::exchange(durable_index_, durable) != durable || idle) db_idle_at_ = now;
  return now - db_idle_at_ - parts_.options.backend_batch_interval;
}

}  // namespace member
