// What `recover` takes from the stores: the known state of the cluster, bundles and a restore
// point.
#pragma once

#include <optional>
#include <vector>

#include "absl/status/statusor.h"
#include "ops/backups.h"
#include "ops/context.h"
#include "ops/point.h"
#include "recover/execute.h"
#include "recover/plan.h"

namespace ops {

// All but the bundles and `contested`.
recover::Known KnownHistory(const catalog::Inventory& inventory);
// Where the backups list no members, takes those of the view.
void TakeLiveMembers(const capture::ClusterView& view, recover::Known* known);
// `backups` may be null. Where it lists no members, those of the configured endpoints count.
absl::StatusOr<recover::Known> KnownOf(const Context& context, const Backups* backups);

// New keys, and the credentials with which this command reads the stores.
recover::KeeperKeys NewKeeperKeys(const Context& context, const Backups* backups);

// The restore point of a plan that restores. The arguments outlive it.
class RecoveryPoint {
 public:
  RecoveryPoint(const Context& context, Backups& backups, const recover::Observations& seen)
      : context_(context), backups_(backups), seen_(seen) {}

  // Finds it, notes it in the plan's journal, and adds the keys that its values need. Fails as
  // FindPoint does.
  absl::Status Choose(PointRequest request, recover::Plan* plan);

  // These two follow Choose().
  uint64_t db_bytes() const;
  recover::StoreReader Reader();

 private:
  absl::StatusOr<recover::StoredPoint> Find();
  absl::Status AddKeys(recover::Plan* plan) const;
  absl::Status AllowPlainText(recover::Plan* plan) const;

  const Context& context_;
  Backups& backups_;
  const recover::Observations& seen_;
  PointRequest request_;
  bool rolls_back_ = false;
  bool omits_revoked_ = false;  // backups that a finished revocation would have listed
  std::optional<catalog::RestorePoint> point_;
};

}  // namespace ops
