// The permissions that each request on keys needs. Writes are checked when they are applied, on
// every member alike; reads by the member that serves them. Any thread.
#pragma once

#include <cstdint>

#include "absl/status/status.h"
#include "auth/identity.h"
#include "auth/policy.h"
#include "lease/lessor.h"
#include "member/views.h"

namespace member {

// Borrows its arguments.
class Permissions {
 public:
  Permissions(const auth::Policy& policy, const auth::Identity& who, const lease::Lessor& lessor)
      : policy_(policy), who_(who), lessor_(lessor) {}

  absl::Status Check(const mvcc::RangeQuery& range) const;
  absl::Status Check(const PutView& put) const;
  absl::Status Check(const DeleteRangeView& request) const;
  // Every compare and every operation, in both branches and at any depth.
  absl::Status Check(const TxnView& request) const;
  // `access` to every key that is attached to the lease. OK if there is no such lease.
  absl::Status CheckLease(int64_t id, auth::Access access) const;

 private:
  const auth::Policy& policy_;
  const auth::Identity& who_;
  const lease::Lessor& lessor_;
};

}  // namespace member
