// Only a snapshot records which keys encrypt a cluster's values, and so whether a bundle has them.
// After a rotation the newest restore point needs a key that the last snapshot knows nothing of.
// This notices the first value with such a key, and asks for a snapshot. The archive's thread.
#pragma once

#include <set>
#include <string>

#include "agent/active_timeline.h"
#include "events/segment.h"

namespace agent {

class NewKeys {
 public:
  void OnRevision(const events::RevisionView& revision, ActiveTimeline& timeline);

 private:
  // Each asks once. It has a limit, so clients cannot ask for snapshots without end.
  std::set<std::string> seen_;
};

}  // namespace agent
