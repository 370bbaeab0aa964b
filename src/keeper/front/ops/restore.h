// `restore`: a restore point as a member's data directory.
#pragma once

#include <functional>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "ops/backups.h"
#include "ops/context.h"
#include "ops/point.h"
#include "restore/loss.h"
#include "restore/restore.h"

namespace ops {

struct RestoreRequest {
  PointRequest point;
  restore::Options options;  // `owner` is set from the field below
  std::string owner;         // "USER[:GROUP]"; empty: see restore::LikelyOwner
  std::string from_store;    // empty: any
  // Called before anything is fetched. May be empty.
  std::function<void(const restore::Plan&, const restore::Loss&)> on_plan;
};
struct RestoreResult {
  restore::Plan plan;
  restore::Loss loss;
  restore::Report report;
  std::optional<restore::Owner> owner;  // not set: the files are this process's
};
// Fails as FindPoint and RestoreFailure say.
absl::StatusOr<RestoreResult> Restore(const Context& context, const RestoreRequest& request);
nlohmann::json ToJson(const RestoreResult& result);

}  // namespace ops
