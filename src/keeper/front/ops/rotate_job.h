// `keys rotate` and `keys upgrade` over ssh: the rotation of rotation.h, with every keeper changed
// and restarted in turn, and a drill with the new keys at the end.
#pragma once

#include <vector>

#include "absl/status/statusor.h"
#include "ops/keeper_job.h"
#include "ops/rotation.h"

namespace ops {

// After a theft, `clusters` must be all those of the kit.
absl::StatusOr<KeepersResult> RotateKeys(const std::vector<Context>& clusters,
                                         const KeepersRequest& request, Renewal why);

}  // namespace ops
