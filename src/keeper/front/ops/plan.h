// `plan`: what all hosts of a recovered cluster must agree on, and the runbook for it.
#pragma once

#include <cstddef>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <variant>
#include <vector>

#include "absl/status/statusor.h"
#include "ops/context.h"
#include "ops/point.h"
#include "recover/runbook.h"
#include "restore/recovery.h"

namespace ops {

struct PlanRequest {
  PointRequest point;
  bool point_given = false;  // as with `recover --to`, even `latest` then restores in case of doubt
  std::string members;       // "name=peer-url,..."; empty: those recorded in the backup
  restore::HostFlags host;
  // Back up a member that outlived the quorum and is ahead of the stores. Without this, Plan
  // writes to no store, and warns of such a member instead.
  bool save_survivor = false;
  std::string out_file;  // also gets the result's JSON, for `apply`; empty: none
};

// `latest` was requested while the cluster has a quorum: replace a member, do not restore.
struct ClusterAlive {
  size_t answering = 0;
  size_t endpoints = 0;
  std::string recover_command;
  std::string ctl_command;                  // etcdctl for the members that respond
  std::vector<recover::RunbookStep> steps;  // that replace the members which have failed
};
struct Recovery {
  restore::RecoveryPlan plan;
  std::vector<recover::RunbookStep> steps;
  std::string recover_command;
  std::string file;  // PlanRequest::out_file
};
using PlanResult = std::variant<ClusterAlive, Recovery>;

// The plan is that of recover::Decide() for what the endpoints show. Fails as FindPoint does, and
// with kUnsafe if that refuses to restore, or a member is running but rejects this keeper.
absl::StatusOr<PlanResult> Plan(const Context& context, const PlanRequest& request);
nlohmann::json ToJson(const PlanResult& result);
// For people. For a Recovery, every line is a comment, blank or a shell command.
std::string ToText(const PlanResult& result);

}  // namespace ops
