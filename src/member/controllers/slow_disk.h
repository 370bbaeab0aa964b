// Decides when a leader should hand over because of its disk. Pure: times and indexes go in.
//
// A leader sends entries before it writes them, so each of its syncs races the followers' syncs of
// the same entries. It loses a race if its sync takes at least 100 ms, and a quorum of the other
// voters respond in half that time. It hands over once it has lost every race for 3 s, five at
// least. So that leadership does not bounce, it must have led for 10 s, and not have tried within
// the last minute.
#pragma once

#include <cstddef>
#include <optional>
#include <vector>

#include "base/clock.h"
#include "raft/types.h"

namespace member {

class SlowDiskDetector {
 public:
  // This member became the leader, or something else.
  void OnRole(bool leads, base::Duration now);
  void OnLeaderSync(raft::Index index, base::Duration begun, base::Duration took);
  void OnFollowerSync(raft::NodeId id, raft::Index index, base::Duration arrived);

  // The voter to hand over to, if it is time. Requires that all responses which arrived during the
  // syncs so far were reported.
  std::optional<raft::NodeId> Decide(const std::vector<raft::NodeId>& voters, base::Duration now);
  bool has_samples() const { return !races_.empty(); }

 private:
  struct Race {
    raft::Index index = 0;
    base::Duration begun{};
    base::Duration took{};
    std::vector<raft::NodeId> faster = {};  // in the order of their responses
  };

  void Reset();

  std::vector<Race> races_;  // slow syncs since the last Decide
  size_t races_lost_ = 0;    // in a row
  base::Duration losing_since_{};
  base::Duration not_before_ = base::Duration::min();
};

}  // namespace member
