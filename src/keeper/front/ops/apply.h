// `apply`: restores this host's member of the cluster that a plan describes.
#pragma once

#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "ops/context.h"
#include "restore/restore.h"

namespace ops {

struct ApplyRequest {
  std::string plan_json;
  std::string plan_origin;  // its path, for error messages
  std::string member;
  std::string data_dir, wal_dir, owner;  // empty: the plan's
  bool move_old = false;
  base::Duration wait{0};  // for the old members to stop
  bool unproven = false;
};
struct ApplyResult {
  int64_t revision = 0;
  std::string data_dir;
  restore::Report report;
  std::optional<restore::Owner> owner;
};
// Fails as Restore does, and with kUnsafe while an old member responds or if the plan is out of
// date.
absl::StatusOr<ApplyResult> Apply(const Context& context, const ApplyRequest& request);
nlohmann::json ToJson(const ApplyResult& result);

}  // namespace ops
