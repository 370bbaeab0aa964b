// `plan`: the plan of `recover` for what the endpoints show, as commands for hands and as the file
// that `apply` reads.
#pragma once

#include <cstddef>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <variant>
#include <vector>

#include "absl/status/statusor.h"
#include "ops/context.h"
#include "ops/point.h"
#include "recover/assume.h"
#include "recover/by_hand.h"
#include "restore/loss.h"

namespace ops {

struct PlanRequest {
  PointRequest point;
  bool point_given = false;  // as with `recover --to`, even `latest` then restores in case of doubt
  std::string members;       // "name=peer-url,..."; empty: those recorded in the backup
  recover::HostFlags host;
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
  recover::Plan plan;
  recover::Particulars particulars;
  catalog::Time seen{0};           // when the revision was written
  catalog::Time snapshot_time{0};  // users and roles are those of then
  restore::Loss loss;
  uint64_t bytes_to_fetch = 0;
  int64_t proof_revision = 0;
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
