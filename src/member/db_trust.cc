#include "member/db_trust.h"

namespace member {

DbTrust::DbTrust(const MemberOptions& options)
    : options_(options),
      verified_(!options.checks_db_at_start),
      standing_{.unconfirmed = options.checks_db_at_start} {}

void DbTrust::Confirm(raft::Index applied_index) {
  const base::MutexLock lock(mutex_);
  if (applied_index >= copied_index_) standing_ = {};
}

void DbTrust::OnCopyReceived(raft::NodeId from, raft::Index index) {
  if (!options_.confirms_db_copies) return;
  const base::MutexLock lock(mutex_);
  standing_.copy_of = from;
  copied_index_ = index;
}

DbStanding DbTrust::standing() const {
  const base::MutexLock lock(mutex_);
  return standing_;
}

void DbTrust::OnSnapshotWithheld(raft::NodeId to) {
  const base::MutexLock lock(mutex_);
  withheld_at_[to] = options_.clock->Monotonic();
}

bool DbTrust::IsAwaitedBy(raft::NodeId id) const {
  const base::MutexLock lock(mutex_);
  const auto it = withheld_at_.find(id);
  return it != withheld_at_.end() &&
         options_.clock->Monotonic() - it->second < options_.request_timeout();
}

}  // namespace member
