// Decide() for a cluster whose hosts nobody looks at. Pure functions, thread-safe.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "capture/cluster.h"
#include "recover/plan.h"
#include "recover/roster.h"

namespace recover {

// A member that does not respond is taken to have lost its data. Beside a quorum, that applies only
// where its own client URL is among the `silent` endpoints: another may be out of this host's
// reach.
Observations ObserveEndpoints(Known known, const capture::ClusterView& view,
                              const std::vector<std::string>& silent);

enum class Quorum {
  kNone,
  kLeaderKnown,  // to a member, which may have been too slow to show its quorum
  kShown,        // with the list of members
};

// What it takes to have the newest data.
struct Course {
  bool is_alive = false;            // otherwise all members are restored
  std::optional<Plan> repair;       // of a cluster that has shown its quorum
  std::vector<std::string> unseen;  // the members whose data is taken to be lost
  std::string gives_up;             // for people; empty: nothing
  std::string refusal;              // why a live cluster has no `repair`; may be empty
};
// `insists`: `latest` was typed. AlreadyExists if a restore could destroy a live cluster.
absl::StatusOr<Course> CourseOf(const Observations& seen, Quorum quorum, bool insists);

// Each `apply` checks for itself that the old members have stopped.
absl::StatusOr<Plan> RestoreOnto(std::vector<catalog::Member> members, const std::string& to);

}  // namespace recover
