// A newer release goes to the keepers before the members, since an older keeper need not understand
// a newer member. Keepers never go back: an older one need not read what a newer one has stored.
// Pure functions, thread-safe.
#pragma once

#include <vector>

#include "absl/status/statusor.h"
#include "engine/plan.h"
#include "engine/survey.h"
#include "switchover/target.h"

namespace switchover {

// What brings the keepers, and the programs on their hosts, up to the target's release.
struct KeeperUpgrade {
  std::vector<const engine::Node*> need_image, need_tarball;
  std::vector<engine::Step> restarts;  // one keeper each
  std::vector<std::string> warnings;
};
absl::StatusOr<KeeperUpgrade> PlanKeepers(const Request& request, const engine::Survey& survey,
                                          const Target& target);

}  // namespace switchover
