#include "member/apply/permissions.h"

#include <string>
#include <vector>

#include "base/status.h"

namespace member {

using auth::Access;

absl::Status Permissions::Check(const mvcc::RangeQuery& range) const {
  return policy_.CheckKeys(who_, Access::kRead, range.key, range.range_end);
}

absl::Status Permissions::Check(const PutView& put) const {
  RETURN_IF_ERROR(policy_.CheckKeys(who_, Access::kWrite, put.key));
  // Else its owner could no longer revoke or renew the lease.
  if (put.lease != 0) RETURN_IF_ERROR(CheckLease(put.lease, Access::kWrite));
  return put.prev_kv ? policy_.CheckKeys(who_, Access::kRead, put.key) : absl::OkStatus();
}

absl::Status Permissions::Check(const DeleteRangeView& request) const {
  RETURN_IF_ERROR(policy_.CheckKeys(who_, Access::kWrite, request.key, request.range_end));
  if (!request.prev_kv) return absl::OkStatus();
  return policy_.CheckKeys(who_, Access::kRead, request.key, request.range_end);
}

// The order does not matter: every check that fails gives one caller the same error.
absl::Status Permissions::Check(const TxnView& request) const {
  std::vector<const TxnView*> nested;
  for (const TxnView* txn = &request;; nested.pop_back()) {
    for (const CompareView& compare : txn->compares)
      RETURN_IF_ERROR(policy_.CheckKeys(who_, Access::kRead, compare.key, compare.range_end));
    for (const auto* branch : {&txn->success, &txn->failure}) {
      for (const OpView& op : *branch) {
        if (const auto* range = std::get_if<RangeView>(&op)) RETURN_IF_ERROR(Check(range->query));
        if (const auto* put = std::get_if<PutView>(&op)) RETURN_IF_ERROR(Check(*put));
        if (const auto* erase = std::get_if<DeleteRangeView>(&op)) RETURN_IF_ERROR(Check(*erase));
        if (const auto* inner = std::get_if<TxnView>(&op)) nested.push_back(inner);
      }
    }
    if (nested.empty()) return absl::OkStatus();
    txn = nested.back();
  }
}

absl::Status Permissions::CheckLease(int64_t id, Access access) const {
  if (policy_.CheckAdmin(who_).ok()) return absl::OkStatus();
  const auto keys = lessor_.Keys(id);
  if (!keys.ok()) return absl::OkStatus();
  for (const std::string& key : *keys) RETURN_IF_ERROR(policy_.CheckKeys(who_, access, key));
  return absl::OkStatus();
}

}  // namespace member
