// Everything that the raft log decides: the key store, leases, alarms, membership and auth. It
// applies each committed entry exactly once: one at or below the db's consistent index has no
// effect. One thread at a time applies; the parts say what other threads may do with them.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "auth/store.h"
#include "base/clock.h"
#include "cluster/membership.h"
#include "lease/lessor.h"
#include "member/apply/alarms.h"
#include "member/apply/cost.h"
#include "member/options.h"
#include "member/proposal.h"
#include "member/quota.h"
#include "member/request.h"
#include "mvcc/store.h"
#include "raft/types.h"

namespace member {

// What the owner wants to know of applied entries. Called on the apply thread; quick.
class ApplyObserver {
 public:
  virtual ~ApplyObserver() = default;
  // After each normal entry. `op` is etcd's name of the operation ("Put", "Txn", ...).
  virtual void OnApplied(std::string_view op, base::Duration took, bool success) = 0;
  virtual void OnAlarm(const Alarm& alarm, bool active) = 0;
  virtual void OnClusterVersion(const std::string& version) = 0;
  // A membership change took effect.
  virtual void OnMembership(const std::string& what, const cluster::Member& member) = 0;
  virtual void OnCompactionFinished(int64_t revision, base::Duration took) = 0;
};

class StateMachine {
 public:
  // Loads the state from `backend`, which outlives it, as does `observer`. `store_options` is
  // completed from `options`.
  static absl::StatusOr<std::unique_ptr<StateMachine>> Open(const MemberOptions& options,
                                                            mvcc::Backend& backend,
                                                            cluster::Membership::View members,
                                                            ApplyObserver& observer,
                                                            mvcc::StoreOptions store_options = {});

  // Errors of these three are fatal: a damaged file, an entry this release does not know.

  // `*proposal` is whoever waits here, or null. The caller gives it the result, unless the request
  // has taken it in order to respond later.
  absl::StatusOr<ApplyResult> ApplyNormal(const raft::Entry& entry, ProposalPtr* proposal);

  struct ConfChangeVerdict {
    bool skipped = false;     // at or below the consistent index: raft has it already
    absl::Status status;      // why it is refused; raft then gets a change without effect
    raft::ConfChange change;  // what raft is to apply
  };
  absl::StatusOr<ConfChangeVerdict> ApplyConfChange(const raft::Entry& entry);

  // Replaces the whole state by the db file that was received for the raft snapshot at `index`.
  absl::Status InstallSnapshot(const std::string& db_path, uint64_t index);

  // So much waits for the db's commit that the next entry would wait for it too.
  bool IsDbBehind() const { return backend_.sizes().pending_bytes >= pending_bytes_max_; }
  // Blocks until that is over. An error is fatal.
  absl::Status WaitForDb();

  // Whether the raft loop may apply `entries` itself: they cannot delay a tick. Any thread.
  bool MayApplyInline(const std::vector<raft::Entry>& entries) const;

  mvcc::Backend& backend() { return backend_; }
  mvcc::Store& store() { return *store_; }
  lease::Lessor& lessor() { return lessor_; }
  Alarms& alarms() { return alarms_; }
  cluster::Membership& membership() { return membership_; }
  auth::Store& auth() { return auth_; }
  Quota& quota() { return quota_; }
  // No applied entry after this one has set the cluster version. Any thread reads it.
  uint64_t version_index() const { return version_index_; }
  void set_version_index(uint64_t index) { version_index_ = index; }

 private:
  StateMachine(const MemberOptions& options, mvcc::Backend& backend, ApplyObserver& observer);

  // Builds all that is in memory from the db, once the key store has read it.
  absl::Status Load(cluster::Membership::View members);
  static absl::Status BadEntry(const raft::Entry& entry, std::string_view why,
                               absl::StatusCode code = absl::StatusCode::kDataLoss);

  const std::string version_;
  const uint64_t pending_bytes_max_;
  const base::Clock& clock_;
  ApplyObserver& observer_;
  mvcc::Backend& backend_;
  Quota quota_;
  const std::unique_ptr<lease::LeaseStorage> lease_storage_;
  lease::Lessor lessor_;
  std::unique_ptr<mvcc::Store> store_;
  cluster::Membership membership_;
  Alarms alarms_;
  auth::Store auth_;
  std::atomic<uint64_t> version_index_{0};
};

}  // namespace member
