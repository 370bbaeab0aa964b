// Several keepers may store the same revisions for different recipients and in different stores.
// These functions choose the objects that this reader can fetch and decrypt.
#pragma once

#include <vector>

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

// The newest revision without what never reached this reader's stores, as when the hosts were lost
// during an upload. Warns if any backup is newer.
int64_t NewestDelivered(const Context& context, const Backups& backups,
                        const catalog::RestorePoint& latest);

// Readable segments of a keeper by whose clock a point's revision may have come after `time`,
// although another keeper's has it earlier.
struct Witness {
  const catalog::Object* of_revision = nullptr;
  const catalog::Object* of_time = nullptr;  // its last one to begin by then; else `of_revision`
};
std::vector<Witness> WitnessesOf(const Backups& backups, const catalog::RestorePoint& point,
                                 catalog::Time time);

}  // namespace ops
