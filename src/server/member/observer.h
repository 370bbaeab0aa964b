// What a member tells its owner, for metrics and logs. Called on the member's threads; must be
// quick.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "base/clock.h"
#include "member/apply/state_machine.h"
#include "mvcc/backend.h"
#include "raft/types.h"

namespace member {

enum class LeaderFailure : uint8_t { kRefuses, kSilent };

class MemberObserver : public ApplyObserver, public mvcc::BackendObserver {
 public:
  void OnApplied(std::string_view, base::Duration, bool) override {}
  void OnAlarm(const Alarm&, bool) override {}
  void OnClusterVersion(const std::string&) override {}
  void OnMembership(const std::string&, const cluster::Member&) override {}
  void OnCompactionFinished(int64_t, base::Duration) override {}
  virtual void OnSoftState(uint64_t /*leader*/, raft::Role, uint64_t /*term*/) {}
  // This member has given its leader up before the election timeout.
  virtual void OnEarlyElection(LeaderFailure) {}
  // How long a WAL write took, its sync included.
  virtual void OnFsync(base::Duration) {}
  // A WAL write waits for the SyncPacer.
  virtual void OnSyncPaced() {}
  // These entries are committed, and go to the apply loop. After a restart some come again.
  virtual void OnCommitted(std::span<const raft::Entry>) {}
  virtual void OnSnapshotSaved(uint64_t /*index*/) {}
  // The .snap file of an own or a received snapshot is durable.
  virtual void OnSnapFileWritten(base::Duration /*encode*/, base::Duration /*write*/) {}
  // A received snapshot begins or ceases to be installed.
  virtual void OnSnapshotInstall(bool /*running*/) {}
  // A proposal timed out or was dropped. Errors of its application do not count.
  virtual void OnProposalFailed() {}
  // A ReadIndex request got no response in time, or the leader was lost.
  virtual void OnReadIndexFailed(bool /*timed_out*/) {}
  // This member is no longer part of its cluster and should end.
  virtual void OnRemoved() {}
  // The process must end at once: nothing may be acknowledged any more.
  virtual void OnFatal(const absl::Status& status) = 0;
};

}  // namespace member
