#include <string>
#include <utility>

#include "base/check.h"
#include "base/status.h"
#include "base/wire.h"
#include "bolt/damage.h"
#include "member/apply/cost.h"
#include "member/apply/permissions.h"
#include "member/apply/requests.h"
#include "proto/internal.pb.h"

namespace member {

namespace pb = etcdserverpb;

ApplyResult ApplyLeaseGrantRequest(const ApplyContext& c) {
  if (!HasWholeFields(c.request.message)) {
    return c.Failed(absl::InternalError("malformed lease grant in the log"));
  }
  if (absl::Status status = Admit(c, kLeaseGrantCost); !status.ok())
    return c.Failed(std::move(status));
  const int64_t id = Int64Field(c.request.message, 2);
  if (id == 0) return c.Failed(lease::LeaseNotFoundError());
  const auto ttl = c.state.lessor().Grant(id, Int64Field(c.request.message, 1));
  if (!ttl.ok()) return c.Failed(ttl.status());
  ApplyResult result{.revision = c.state.store().current_revision()};
  base::wire::AppendNonZero(&result.body, 2, static_cast<uint64_t>(id));
  base::wire::AppendNonZero(&result.body, 3, static_cast<uint64_t>(*ttl));
  return result;
}

ApplyResult ApplyLeaseRevokeRequest(const ApplyContext& c) {
  if (!HasWholeFields(c.request.message)) {
    return c.Failed(absl::InternalError("malformed lease revoke in the log"));
  }
  const int64_t id = Int64Field(c.request.message, 1);
  const auto permitted = [&](const auth::Policy& policy) {
    return Permissions(policy, c.caller, c.state.lessor()).CheckLease(id, auth::Access::kWrite);
  };
  if (absl::Status status = Admit(c, 0, permitted); !status.ok())
    return c.Failed(std::move(status));
  const auto keys = c.state.lessor().AttachedKeys(id);
  if (!keys.ok()) return c.Failed(keys.status());
  mvcc::WriteTxn txn = c.state.store().BeginWrite();
  for (const std::string& key : *keys) {
    const auto deleted = txn.DeleteRange(key, "");
    if (!deleted.ok() && bolt::IsDamage(deleted.status())) {
      txn.End();  // it stays invisible
      return c.Failed(deleted.status());
    }
    if (!deleted.ok())
      base::CheckFailed(__FILE__, __LINE__, "the store is readable",
                        base::Message(deleted.status()));
  }
  const int64_t revision = txn.End();
  if (absl::Status status = c.state.lessor().Revoke(id); !status.ok())
    return c.Failed(std::move(status));
  return {.revision = revision};
}

ApplyResult ApplyLeaseCheckpointRequest(const ApplyContext& c) {
  pb::LeaseCheckpointRequest checkpoint;
  if (!checkpoint.ParseFromArray(c.request.message.data(),
                                 static_cast<int>(c.request.message.size()))) {
    return c.Failed(absl::InternalError("malformed lease checkpoint in the log"));
  }
  ApplyResult result{.revision = c.state.store().current_revision()};
  for (const pb::LeaseCheckpoint& item : checkpoint.checkpoints()) {
    // One revoked meanwhile needs no checkpoint; the others do.
    c.state.lessor().Checkpoint(item.id(), item.remaining_ttl()).IgnoreError();
  }
  return result;
}

}  // namespace member
