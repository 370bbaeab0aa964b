// `retire`: records that a keeper is gone for good, so that its silence is no longer a risk.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "agent/keepers.h"
#include "ops/context.h"

namespace ops {

struct RetireResult {
  std::vector<agent::KeeperState> retired;  // empty: no keeper is silent
};
// `keeper` is a host or a keeper's id. Empty: the only one that is silent or stopped.
absl::StatusOr<RetireResult> Retire(const Context& context, const std::string& keeper);

nlohmann::json ToJson(const agent::KeeperState& keeper);
nlohmann::json ToJson(const RetireResult& result);

}  // namespace ops
