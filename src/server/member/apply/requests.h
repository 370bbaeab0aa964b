// What each kind of request does to the state machine, with a file for each family. Internal to
// this folder. Apply thread, within an entry.
#pragma once

#include <cstdint>
#include <string_view>
#include <utility>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "auth/identity.h"
#include "auth/policy.h"
#include "member/apply/state_machine.h"
#include "member/proposal.h"
#include "member/request.h"

namespace member {

// One entry that is being applied.
struct ApplyContext {
  StateMachine& state;
  ApplyObserver& observer;
  const base::Clock& clock;
  const RequestView& request;
  const auth::Identity caller;
  const uint64_t index;
  // Null unless a client of this member waits. A request that responds later takes it.
  ProposalPtr& proposal;

  ApplyResult Failed(absl::Status status) const {
    return {.status = std::move(status), .revision = state.store().current_revision()};
  }
};

// The checks before a write, in etcd's order: the CORRUPT alarm; the NOSPACE alarm if it has a
// cost; the caller's permissions if auth is on; the quota, which only raises the alarm.
using PermissionCheck = absl::FunctionRef<absl::Status(const auth::Policy&)>;
absl::Status Admit(const ApplyContext& c, uint64_t cost, PermissionCheck permitted);
// For what only the member that took the request checks permissions for.
absl::Status Admit(const ApplyContext& c, uint64_t cost);

// Whether the fields of a message can be walked to its end.
bool HasWholeFields(std::string_view message);
int64_t Int64Field(std::string_view message, uint32_t field);

// kv_requests.cc
ApplyResult ApplyPutRequest(const ApplyContext& c);
ApplyResult ApplyDeleteRangeRequest(const ApplyContext& c);
ApplyResult ApplyTxnRequest(const ApplyContext& c);
ApplyResult ApplyCompactRequest(const ApplyContext& c);

// lease_requests.cc
ApplyResult ApplyLeaseGrantRequest(const ApplyContext& c);
ApplyResult ApplyLeaseRevokeRequest(const ApplyContext& c);
ApplyResult ApplyLeaseCheckpointRequest(const ApplyContext& c);

// alarm_requests.cc
ApplyResult ApplyAlarmRequest(const ApplyContext& c);

// cluster_requests.cc
ApplyResult ApplyClusterVersionSetRequest(const ApplyContext& c);
ApplyResult ApplyClusterMemberAttrSetRequest(const ApplyContext& c);
ApplyResult ApplyDowngradeInfoSetRequest(const ApplyContext& c);

// auth_requests.cc. Unimplemented for a request that this release cannot apply; every other error
// is the same on all members.
bool IsAuthRequest(RequestKind kind);
ApplyResult ApplyAuthRequest(const ApplyContext& c);

}  // namespace member
