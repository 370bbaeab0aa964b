// Where a restore goes from one keeper's backups on to another's. Two keepers can write two
// histories to one timeline, if neither can see the other's backups when the cluster is restored
// with the same id. So the revisions that both have at the seam must be equal. One thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>

#include "absl/status/statusor.h"
#include "catalog/inventory.h"
#include "catalog/plan.h"
#include "events/segment.h"
#include "snapshot/replay.h"

namespace restore {

// One revision is not enough: two histories may delete the same key in it.
inline constexpr int64_t kRevisionsCompared = 8;

// Segments to read before a piece, by its index, so that both sides of its seam share revisions.
using Overlaps = std::multimap<size_t, catalog::Object>;
// Those for the seams at which `point` leaves a keeper's unbroken run of segments for the last
// time. Histories that have parted do not meet again, so those seams speak for the earlier ones.
Overlaps OverlapsFor(const catalog::Inventory& inventory, const catalog::RestorePoint& point);

// Whether a revision that the db has reached is the same in a segment. Of a compacted one, the rows
// that are left are compared.
absl::StatusOr<bool> Agrees(const snapshot::Replay& db, const events::RevisionView& revision);

}  // namespace restore
