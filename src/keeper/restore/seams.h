// Where a restore goes from one keeper's backups on to another's. Two keepers can write two
// histories to one timeline, if neither can see the other's backups when the cluster is restored
// with the same id. So their copies of the revision at the seam must be equal. Pure; one thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>

#include "absl/status/statusor.h"
#include "capture/row_digests.h"
#include "catalog/inventory.h"
#include "catalog/plan.h"
#include "events/segment.h"
#include "snapshot/replay.h"

namespace restore {

// For a seam without a shared revision, a segment that holds one. By the index of the next piece.
using Overlaps = std::map<size_t, catalog::Object>;
// Those that make the pieces of `point` overlap where they leave a keeper's backups for the last
// time. Two histories that agree there agree before it too.
Overlaps OverlapsFor(const catalog::Inventory& inventory, const catalog::RestorePoint& point);

// The newest revision of a db that is being built, and the backup that it came from.
class Edge {
 public:
  // The backups outlive the result.
  static absl::StatusOr<Edge> OfSnapshot(const catalog::Object& snapshot,
                                         const snapshot::Replay& replay);
  static Edge OfSegment(const catalog::Object& segment, const events::RevisionView& revision);

  const catalog::Object& source() const { return *source_; }
  // Whether `segment` is another keeper's, and has other rows for that revision.
  bool IsContradictedBy(const catalog::Object& segment, const events::RevisionView& revision) const;

 private:
  const catalog::Object* source_ = nullptr;
  int64_t revision_ = 0;
  bool puts_only_ = false;  // a compaction at that revision may have dropped its deletions
  capture::RowDigest digest_{};
};

// Two keepers' backups that differ at a revision, in the order of the restore.
struct Contradiction {
  const catalog::Object* earlier = nullptr;
  const catalog::Object* later = nullptr;
};

}  // namespace restore
