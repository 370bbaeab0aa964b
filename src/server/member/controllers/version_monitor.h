// The leader keeps the cluster version at the lowest minor version of all members, or lowers it for
// a downgrade. Every member makes its files ready for the older version. A downgrade ends by itself
// once all members run that version, so under a leader that is not this program.
#pragma once

#include <cstdint>

#include "cluster/downgrade.h"
#include "member/controllers/controller.h"

namespace member {

class VersionMonitor final : public Controller {
 public:
  explicit VersionMonitor(const ControllerContext& context) : context_(context) {}

  void Tick(base::Duration now) override;
  // Checks without waiting for the interval.
  void Check();

 private:
  void PrepareForDowngrade();
  void ReportDowngrade(base::Duration now);
  void OnVersion(uint64_t id, const absl::StatusOr<cluster::Version>& version);
  void Decide();
  void ProposeVersion(const cluster::Version& version);

  const ControllerContext& context_;
  base::Duration next_check_{};
  base::Duration last_report_{};
  raft::Term checked_term_ = 0;
  bool awaits_snapshot_ = false;
  // Of the running check.
  cluster::Membership::ViewPtr checked_view_;
  size_t responses_missing_ = 0;
  cluster::ServerVersions versions_;
};

}  // namespace member
