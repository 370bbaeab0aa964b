// `backup` and `bundle take`: a snapshot or a bundle, now. If a daemon is using the state
// directory, the daemon takes it.
#pragma once

#include <chrono>
#include <nlohmann/json_fwd.hpp>
#include <string>

#include "absl/status/statusor.h"
#include "agent/results.h"
#include "catalog/inventory.h"
#include "ops/context.h"

namespace ops {

struct BackupRequest {
  base::Duration timeout = std::chrono::minutes(10);  // for the daemon, and for the stores
};
struct BackupResult {
  agent::BackupResult taken;
  bool restorable = false;  // by another machine, from each store alone
  absl::Status outcome;     // why it is not restorable, or kUnproven if it is suspect
};
// Without a quorum, takes the snapshot of the survivor with the highest revision, and warns.
absl::StatusOr<BackupResult> Backup(const Context& context, const BackupRequest& request);
nlohmann::json ToJson(const BackupResult& result);
// "214 revisions match the archive".
std::string ProofText(const catalog::Proof& proof);

struct TakeBundleResult {
  agent::BundleResult taken;
  absl::Status outcome;  // kUnreachable if a store lacks it, kDamaged if a check failed
};
absl::StatusOr<TakeBundleResult> TakeBundle(const Context& context);
nlohmann::json ToJson(const TakeBundleResult& result);

}  // namespace ops
