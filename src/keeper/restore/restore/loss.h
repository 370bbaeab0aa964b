// What a restore loses, and how far its revision must be raised. Pure functions, thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "capture/timeline.h"
#include "catalog/inventory.h"
#include "catalog/plan.h"

namespace restore {

// What still runs.
struct Live {
  std::optional<capture::HistoryMark> cluster;  // as capture::Identify() tells it from strangers
  int64_t highest_revision = 0;                 // of any server: a client may have seen it
};

struct Loss {
  // Known to have come after the restore point: on its timeline, on later ones, on live members.
  int64_t revisions = 0;
  // Only a quorum can tell that nothing else came. Otherwise `revisions` is a lower bound.
  bool exact = false;
  bool earlier_timeline = false;  // that, and not a lack of quorum, keeps it from being exact
  std::optional<catalog::Time> known_until;  // LastConfirmed of the last timeline

  // "3 revisions", "at least 3 revisions; ..." or "unknown; ...".
  std::string Text() const;
};
Loss CountLoss(const catalog::Inventory& inventory, const catalog::RestorePoint& point,
               const Live& live);

// The last time that a quorum confirmed what the timeline has. A survivor's snapshot may be taken
// long after the other members went on without it.
std::optional<catalog::Time> LastConfirmed(const catalog::Inventory& inventory,
                                           const catalog::Timeline& timeline);

// Whether a member of the cluster that was backed up last has revisions that cannot be restored.
bool IsAheadOfBackups(const catalog::Inventory& inventory, const capture::HistoryMark& member);

// A revision that the old cluster has not reached and will not reach before it is stopped: the
// newest one known plus a margin. The margin is ten times what the cluster's highest write rate
// adds from the last time it was seen until an hour from now, and at least a million.
int64_t SafeRevision(const catalog::Inventory& inventory, catalog::Time now, const Live& live = {});

// The revision above `safe` that hosts arrive at without talking to each other, although each
// computes `safe` at another time: the next multiple of 10^12.
int64_t CommonRevision(int64_t safe);

}  // namespace restore
