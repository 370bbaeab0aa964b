// On the leader, keeps the cluster version at the lowest minor version of all members. It is only
// ever raised.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "cluster/membership.h"
#include "member/controllers/controller.h"

namespace member {

class VersionMonitor final : public Controller {
 public:
  explicit VersionMonitor(const ControllerContext& context) : context_(context) {}

  void Tick(base::Duration now) override;
  // Checks without waiting for the interval.
  void Check();

 private:
  void OnVersion(uint64_t id, const absl::StatusOr<cluster::Version>& version);
  void Decide();
  void ProposeVersion(const std::string& version);

  const ControllerContext& context_;
  base::Duration next_check_{};
  raft::Term checked_term_ = 0;
  // Of the running check. One member that cannot be reached leaves the lowest version unknown.
  size_t responses_missing_ = 0;
  std::optional<cluster::Version> lowest_;
};

}  // namespace member
