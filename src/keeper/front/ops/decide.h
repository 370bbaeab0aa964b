// `keep`, `annotate` and `accept`: an operator's decisions, recorded in the signed log.
#pragma once

#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "ops/context.h"

namespace ops {

struct KeepRequest {
  std::string object;  // as FindObject takes it
  bool release = false;
};
struct AnnotateRequest {
  std::string object;
  std::string note;
  bool trust = false;  // also clears the suspicion of a snapshot
};
struct DecisionResult {
  std::string name;  // of the object
};
absl::StatusOr<DecisionResult> Keep(const Context& context, const KeepRequest& request);
absl::StatusOr<DecisionResult> Annotate(const Context& context, const AnnotateRequest& request);
nlohmann::json ToJson(const DecisionResult& result);

struct AcceptResult {
  struct Snapshot {
    std::string name;
    int64_t revision = 0;
    std::string why;      // it was suspect
    bool trusted = true;  // false: it was a side of a disagreement between members
  };
  std::vector<Snapshot> accepted;  // empty: there was no alarm
};
// Declares a break in history or a loss of keys intended. Fails with kUnproven if the new timeline
// has no snapshot yet.
absl::StatusOr<AcceptResult> Accept(const Context& context);
nlohmann::json ToJson(const AcceptResult& result);

}  // namespace ops
