// `prune`: what retention lets go, and its deletion.
#pragma once

#include <cstddef>
#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "ops/context.h"

namespace ops {

struct PruneRequest {
  bool execute = false;         // false: only plan
  bool clock_is_right = false;  // although the daemon saw it jump ahead
  bool shorten = false;         // to the configuration's retention, if the stores have a longer one
};
struct PruneResult {
  struct Deletion {
    std::string name;
    uint64_t stored_bytes = 0;
    std::string why;
  };
  std::vector<Deletion> deletions;  // those that were carried out if `executed`, else the plan
  size_t kept = 0;
  uint64_t left_in_stores = 0;  // pruned, but no store has deleted them
  uint64_t leftovers = 0;       // deleted copies of what an earlier run pruned
  bool executed = false;
  absl::Status outcome;  // why some or all of the plan was not carried out
};
// Fails with kUnsafe while nothing may be deleted.
absl::StatusOr<PruneResult> Prune(const Context& context, const PruneRequest& request);
nlohmann::json ToJson(const PruneResult& result);

}  // namespace ops
