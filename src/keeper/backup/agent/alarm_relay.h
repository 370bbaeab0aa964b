// Brings an alarm, and its acceptance, to the stores that only this keeper has, such as its host's
// disk. Another keeper records them in its own stores alone (docs/decisions/0062). Also brings an
// alarm back to stores that have lost it. One thread at a time; blocking.
#pragma once

#include <optional>

#include "absl/status/status.h"
#include "agent/active_timeline.h"
#include "agent/context.h"
#include "agent/timeline_tracker.h"
#include "catalog/inventory.h"

namespace agent {

class AlarmRelay {
 public:
  AlarmRelay(const Context& context, TimelineTracker& tracker)
      : context_(context), tracker_(tracker) {}

  // Corrects the mark of a new snapshot, which was compared with `previous`, by what other keepers
  // have recorded. Reads the stores only where they may have news of an alarm.
  void Consult(ActiveTimeline& timeline, const std::optional<catalog::Object>& previous,
               catalog::Object* snapshot);

 private:
  absl::Status RepeatAcceptances(ActiveTimeline& timeline, const catalog::Inventory& stored) const;

  const Context& context_;
  TimelineTracker& tracker_;
  SnapshotMarks relayed_;  // as they were when every store last had all acceptances
};

}  // namespace agent
