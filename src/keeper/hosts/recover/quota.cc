#include "recover/quota.h"

#include <algorithm>

#include "base/status.h"
#include "snapshot/check.h"
#include "snapshot/shrink.h"
#include "text/format.h"

namespace recover {
namespace {

constexpr uint64_t kDefaultQuotaBytes = uint64_t{2} << 30;

// A quota may be set where we do not look, so the default is no reason to refuse.
uint64_t SmallestQuota(const Plan& plan) {
  uint64_t quota = UINT64_MAX;
  for (const Member& member : plan.members) {
    if (member.setup.quota_bytes > 0) quota = std::min(quota, member.setup.quota_bytes);
  }
  return quota;
}

absl::StatusOr<uint64_t> ShrunkSize(const Fleet& fleet, uint64_t quota, const std::string& path) {
  const uint64_t likely = quota == UINT64_MAX ? kDefaultQuotaBytes : quota;
  RETURN_IF_ERROR(
      snapshot::ShrinkTo(fleet.files(), fleet.clock(), path, snapshot::SizeWithRoom(likely)));
  return snapshot::SizeOfDb(fleet.files(), fleet.clock(), path);
}

absl::Status CheckFits(uint64_t bytes, uint64_t quota) {
  if (bytes < quota) return absl::OkStatus();
  return base::MakeStatus(
      absl::StatusCode::kResourceExhausted,
      "the restored data has {}, and the members' quota is {}: raise their --quota-backend-bytes",
      text::SizeText(bytes), text::SizeText(quota));
}

}  // namespace

absl::Status CheckQuota(const Fleet& fleet, const StoreReader& stores, uint64_t stored_bytes,
                        Plan* plan) {
  const uint64_t quota = SmallestQuota(*plan);
  const std::string path = base::JoinPath(fleet.options().scratch_dir, "trial");
  uint64_t largest = 0;
  // Stage() judges and reports a source that is damaged.
  if (stored_bytes >= snapshot::SizeWithRoom(quota) && stores.build(path).ok()) {
    ASSIGN_OR_RETURN(largest, ShrunkSize(fleet, quota, path));
  }
  for (const Member& member : plan->members) {
    if (plan->journal.action != Action::kRestore || !member.may_be_newest ||
        member.db_bytes < quota)
      continue;
    const std::string db = base::JoinPath(member.setup.member.data_dir, "member/snap/db");
    const Transfer download{.output_file = path, .timeout = kCopyTimeout};
    RETURN_IF_ERROR(
        base::Annotate(fleet.remote(member.destination).Run("cat " + Quote(db), download).status(),
                       member.seat.name));
    const auto checked = snapshot::Check(fleet.files(), fleet.clock(), path);
    if (!checked.ok() || !checked->findings.empty()) continue;
    ASSIGN_OR_RETURN(const uint64_t bytes, ShrunkSize(fleet, quota, path));
    largest = std::max(largest, bytes);
  }
  RETURN_IF_ERROR(base::RemoveTree(fleet.files(), path));
  RETURN_IF_ERROR(RaiseQuotas(largest, plan));
  return CheckFits(largest, SmallestQuota(*plan));
}

absl::Status FitQuota(const Fleet& fleet, const Plan& plan, const std::string& path) {
  ASSIGN_OR_RETURN(const uint64_t bytes, ShrunkSize(fleet, SmallestQuota(plan), path));
  return CheckFits(bytes, SmallestQuota(plan));
}

}  // namespace recover
