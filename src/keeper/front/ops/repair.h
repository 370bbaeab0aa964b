// `repair`: reads everything back, restores what is damaged from intact copies, rebuilds manifests
// and indexes, and writes a checkpoint. It accepts no loss; `verify --acknowledge` does.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "maintenance/repair.h"
#include "ops/context.h"

namespace ops {

struct RepairResult {
  maintenance::Restored restored;
  std::vector<std::string> log_findings;  // that remain
  std::string checkpoint;                 // empty: none was written
  absl::Status outcome;  // kDamaged while damage remains; kUnreachable if a store failed
};
absl::StatusOr<RepairResult> Repair(const Context& context);
nlohmann::json ToJson(const RepairResult& result);

}  // namespace ops
