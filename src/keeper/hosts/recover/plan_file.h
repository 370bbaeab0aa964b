// Hosts that are restored by hand never talk to each other, and form a cluster only if each is told
// the same. This is what `plan` hands to each `apply`. Pure functions, thread-safe.
#pragma once

#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "catalog/inventory.h"
#include "engine/files.h"

namespace recover {

struct Restoration {
  std::string cluster;
  catalog::Timeline timeline;
  int64_t revision = 0;
  int64_t bump_to = 0;
  std::string token;
  std::string initial_cluster;
  uint64_t state = 0;  // its digest, where two histories have the revision
};
nlohmann::json RestorationJson(const Restoration& restoration);
// The folder to which the old data is moved: "before-TOKEN".
std::string OldDataName(const Restoration& restoration);

// What `apply` reads of the JSON of `plan`, or of a RestorationJson.
struct PlanFile {
  Restoration restoration;
  // Names, peer URLs, and the directories and owner where stated.
  std::vector<engine::MemberSetup> members;
};
inline constexpr size_t kPlanBytesMax = size_t{1} << 20;
// InvalidArgument names what is missing.
absl::StatusOr<PlanFile> ParsePlan(std::string_view text);

}  // namespace recover
