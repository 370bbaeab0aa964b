// The catalog dates whole segments. These functions read the times of single revisions inside them,
// to settle a restore to a time. Blocking.
#pragma once

#include "absl/status/statusor.h"
#include "catalog/plan.h"
#include "ops/backups.h"
#include "ops/context.h"

namespace ops {

// The newest revision of `piece` that was there at `time`, or else `coarse`.
absl::StatusOr<catalog::Found> RefineByTime(const Context& context, const Backups& backups,
                                            const catalog::RestorePoint& coarse,
                                            const catalog::Piece& piece, catalog::Time time);

// The ends of segments need not show that keepers' clocks differed, so each keeper is asked when
// the point's revision came. Returns the earliest result, and raises `*differ_by`.
absl::StatusOr<catalog::Found> CheckByOtherClocks(const Context& context, const Backups& backups,
                                                  const catalog::RestorePoint& point,
                                                  catalog::Time time, catalog::Time* differ_by);

}  // namespace ops
