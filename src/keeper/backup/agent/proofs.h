// Compares a new snapshot with what else is known of the cluster: agreement is a proof, and
// disagreement makes it suspect. Pure; any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "capture/full.h"
#include "capture/row_digests.h"
#include "catalog/breaks.h"
#include "catalog/inventory.h"

namespace agent {

// Another delivery of the same revisions.
struct Witness {
  std::string name;        // "archive", or that of a snapshot
  uint64_t member_id = 0;  // that sent the rows; 0: unknown
  const capture::RowDigests* rows = nullptr;
};

struct SnapshotEvidence {
  std::optional<catalog::Object> previous;  // the newest snapshot of the same timeline
  std::vector<Witness> witnesses;
  std::optional<catalog::Break> history_break;
  double suspect_share = 0.5;
  catalog::Time now{0};
};

// Sets `proofs` and `suspect` of the object that describes `full`. In a cluster of several voters,
// a member's agreement with itself is no proof. Returns whether it differs from another delivery of
// the same revisions, and none that differs is known to be another member's.
bool JudgeSnapshot(const capture::Full& full, const SnapshotEvidence& evidence,
                   catalog::Object* object);

}  // namespace agent
