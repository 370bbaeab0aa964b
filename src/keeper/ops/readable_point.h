// Several keepers may store the same revisions for different recipients and in different stores.
// These functions choose the objects that this reader can fetch and decrypt.
#pragma once

#include "catalog/plan.h"
#include "ops/backups.h"
#include "ops/context.h"

namespace ops {

// Returns the same revision, built from such objects. If there are not enough, returns `point`
// itself and warns: an earlier revision is never restored in its place.
catalog::RestorePoint ReadablePoint(const Context& context, const Backups& backups,
                                    const catalog::RestorePoint& point);

// Returns such a segment in place of `point.refine`, which must be set, or else that one.
catalog::Piece ReadableRefinement(const Backups& backups, const catalog::RestorePoint& point);

}  // namespace ops
