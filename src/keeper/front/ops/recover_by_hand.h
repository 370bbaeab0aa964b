// `recover` where no host can be read, which is `plan`: asks the endpoints and the stores for what
// the planner and the printed commands need.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "ops/context.h"
#include "ops/point.h"
#include "recover/assume.h"
#include "recover/printout.h"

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

// Fails as FindPoint does, and with kUnsafe if the planner refuses to restore, or a member is
// running but rejects this keeper.
absl::StatusOr<recover::Printout> PlanByHand(const Context& context, const PlanRequest& request);

}  // namespace ops
