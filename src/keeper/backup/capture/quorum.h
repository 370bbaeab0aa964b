// What a survey of the members says about the cluster, and which member to read from. Pure
// functions; any thread.
//
// All fail with FailedPrecondition when members of different clusters each have a quorum.
#pragma once

#include <cstdint>
#include <set>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "capture/cluster.h"
#include "capture/timeline.h"

namespace capture {

// Whether an error may pass by itself, unlike a refusal of this user.
bool IsUnreachable(const absl::Status& status);

// Whether a member is a voter that responds, but reaches no quorum.
bool IsSurvivor(const MemberState& member);

// The quorum's id and revision, and the leader's raft index where it is among the endpoints.
// Without a quorum, the id and revision of the survivor with the highest revision. Without a
// survivor, an error with what each endpoint said.
absl::StatusOr<HistoryMark> HistoryOf(const std::vector<MemberState>& members);

// A member with a quorum: another one than `previous` if possible, so that snapshots of different
// members check each other, and a follower if possible. Without a quorum, the survivor with the
// highest revision. Never one of `failed`.
absl::StatusOr<MemberState> ChooseSnapshotSource(const std::vector<MemberState>& members,
                                                 uint64_t previous,
                                                 const std::set<uint64_t>& failed);

// A member with a quorum; if possible not `avoided`, and the leader, since snapshots come from the
// followers.
absl::StatusOr<MemberState> ChooseArchiveSource(const std::vector<MemberState>& members,
                                                uint64_t avoided = 0);

}  // namespace capture
