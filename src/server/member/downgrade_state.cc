#include "member/downgrade_state.h"

#include "base/status.h"

namespace member {
namespace {

constexpr std::string_view kDowngradeKey = "downgrade";

}  // namespace

absl::StatusOr<cluster::DowngradeTarget> ReadDowngradeTarget(const mvcc::Backend& backend) {
  ASSIGN_OR_RETURN(const auto stored, backend.View()->Get(mvcc::Bucket::kCluster, kDowngradeKey));
  if (!stored) return cluster::DowngradeTarget();
  return cluster::DecodeDowngradeTarget(*stored);
}

bool AwaitsDowngradeSnapshot(StateMachine& state, const std::string& server_version,
                             uint64_t snapshot_index) {
  const auto own = cluster::ParseVersion(server_version);
  const auto agreed = cluster::ParseVersion(state.membership().view()->cluster_version);
  if (!own.ok() || !agreed.ok() || *agreed >= cluster::MinorOf(*own) ||
      snapshot_index >= state.version_index()) {
    return false;
  }
  // A canceled downgrade counts too: the version stays low while an older member is left.
  const auto stored = state.backend().View()->Get(mvcc::Bucket::kCluster, kDowngradeKey);
  return !stored.ok() || stored->has_value();
}

std::string ReportedStorageVersion(StateMachine& state, const std::string& server_version,
                                   uint64_t snapshot_index) {
  const auto stored = state.backend().View()->Get(mvcc::Bucket::kMeta, "storageVersion");
  if (AwaitsDowngradeSnapshot(state, server_version, snapshot_index))
    return cluster::VersionText(cluster::MinorOf(*cluster::ParseVersion(server_version)));
  return stored.ok() ? stored->value_or("") : "";
}

}  // namespace member
