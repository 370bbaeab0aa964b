// Compares a new snapshot with what else is known of the cluster: agreement is a proof, and
// disagreement makes it suspect. Pure; any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "capture/full.h"
#include "capture/states.h"
#include "catalog/breaks.h"
#include "catalog/inventory.h"

namespace agent {

inline constexpr std::string_view kArchiveName = "archive";

// What a member has sent of the same timeline.
struct Delivery {
  std::string name;        // kArchiveName, or that of a snapshot
  uint64_t member_id = 0;  // 0: unknown
  capture::States states;
  // Unless 0, a compacted revision whose rows the snapshot contradicts: capture/known_rows.h.
  int64_t contradicted = 0;
};
// The state after a snapshot or a segment. It is empty if that has none, or is distrusted.
Delivery DeliveryOf(const catalog::Object& object);

struct SnapshotEvidence {
  std::optional<catalog::Object> previous;  // the newest snapshot of the same timeline
  std::vector<Delivery> deliveries;         // of several that differ, the last one is named
  std::optional<catalog::Break> history_break;
  double suspect_share = 0.5;
  catalog::Time now{0};
};

// Sets `proofs` and `suspect` of the object that describes `full`. In a cluster of several voters,
// a member's agreement with itself is no proof. Returns whether it differs from a delivery, and
// none that differs is known to be another member's.
bool JudgeSnapshot(const capture::Full& full, const SnapshotEvidence& evidence,
                   catalog::Object* object);

}  // namespace agent
