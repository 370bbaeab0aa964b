// `drill run` and `drill history`: a test restore, and the reports of earlier ones.
#pragma once

#include <cstdint>
#include <functional>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "drill/report.h"
#include "ops/backups.h"
#include "ops/context.h"
#include "ops/point.h"

namespace ops {

struct DrillRequest {
  PointRequest point;  // `at` may also be "random"
  bool bump = true;
  int64_t bump_to = 0;  // 0: a safe revision
  // Programs. Not set: those of the configuration; empty: none.
  std::optional<std::string> server, kube_apiserver, kube_controller_manager, kube_scheduler, kwok;
  std::string encryption_config_file;                 // empty: the bundle's
  std::function<void(const drill::Phase&)> on_phase;  // called after each; may be empty
};
struct DrillResult {
  drill::Report report;
  std::string stored_as;  // the report's name in the stores; empty: it could not be stored
  absl::Status outcome;   // kUnproven if the drill failed
};
absl::StatusOr<DrillResult> Drill(const Context& context, const DrillRequest& request);
nlohmann::json ToJson(const DrillResult& result);

struct PastDrill {
  catalog::Time began{0};
  base::Duration took{0};
  int64_t revision = 0;
  std::string result;  // "passed" or "failed"
  std::string report;  // its name in the stores
};
struct DrillHistoryResult {
  std::vector<PastDrill> drills;  // in the catalog's order
};
absl::StatusOr<DrillHistoryResult> DrillHistory(const Context& context);
DrillHistoryResult DrillHistory(const Backups& backups);
nlohmann::json ToJson(const DrillHistoryResult& result);

// The stored report `name` of a PastDrill, checked against its digest: the JSON of `drill run`.
absl::StatusOr<nlohmann::json> DrillReport(const Context& context, const Backups& backups,
                                           const std::string& name);

}  // namespace ops
