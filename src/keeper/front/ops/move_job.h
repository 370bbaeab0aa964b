// `store move` over ssh: the move of store_move.h, with one keeper stopped at a time, and a drill
// from the new store at the end.
#pragma once

#include <vector>

#include "absl/status/statusor.h"
#include "ops/keeper_job.h"
#include "ops/store_move.h"

namespace ops {

absl::StatusOr<KeepersResult> MoveStore(const std::vector<Context>& clusters,
                                        const KeepersRequest& request, const StoreMove& move);

}  // namespace ops
