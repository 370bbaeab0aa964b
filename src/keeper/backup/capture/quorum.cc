#include "capture/quorum.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>

#include "base/status.h"

namespace capture {
namespace {

// What each endpoint said. A refusal of this user keeps its code.
absl::Status NoMemberServes(const std::vector<MemberState>& members) {
  absl::StatusCode code = absl::StatusCode::kUnavailable;
  std::string reasons;
  for (const MemberState& member : members) {
    const absl::Status& why = member.quorum;
    if (!why.ok() && !IsUnreachable(why)) code = why.code();
    reasons += fmt::format("{}{}: {}", reasons.empty() ? "" : "; ", member.endpoint,
                           why.ok() ? "its snapshot failed" : base::Message(why));
  }
  return absl::Status(code, reasons);
}

// The members that have a quorum; where none has, the survivors. Never empty.
absl::StatusOr<std::vector<MemberState>> UsableMembers(const std::vector<MemberState>& members) {
  std::vector<MemberState> quorum;
  std::vector<MemberState> survivors;
  for (const MemberState& member : members) {
    if (member.quorum.ok()) {
      quorum.push_back(member);
    } else if (IsSurvivor(member)) {
      survivors.push_back(member);
    }
  }
  for (const MemberState& member : quorum) {
    if (member.cluster_id == quorum.front().cluster_id) continue;
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                            "the endpoints belong to different clusters: {} to {:x}, {} to {:x}",
                            quorum.front().endpoint, quorum.front().cluster_id, member.endpoint,
                            member.cluster_id);
  }
  if (!quorum.empty()) return quorum;
  if (!survivors.empty()) return survivors;
  return NoMemberServes(members);
}

const MemberState& MostAdvanced(const std::vector<MemberState>& members) {
  return *std::max_element(members.begin(), members.end(), [](const auto& a, const auto& b) {
    return std::pair(a.revision, a.raft_index) < std::pair(b.revision, b.raft_index);
  });
}

}  // namespace

bool IsUnreachable(const absl::Status& status) {
  // etcd passes on its own context's errors as Unknown or Cancelled.
  return absl::IsUnavailable(status) || absl::IsDeadlineExceeded(status) ||
         absl::IsUnknown(status) || absl::IsCancelled(status);
}

bool IsSurvivor(const MemberState& member) {
  return member.status.ok() && !member.is_learner && IsUnreachable(member.quorum);
}

absl::StatusOr<HistoryMark> HistoryOf(const std::vector<MemberState>& members) {
  ASSIGN_OR_RETURN(const std::vector<MemberState> usable, UsableMembers(members));
  const MemberState& best = MostAdvanced(usable);
  HistoryMark now{.cluster_id = best.cluster_id,
                  .revision = best.revision,
                  .quorum = best.quorum.ok(),
                  .members = best.members,
                  .split = best.split.value_or(Ambiguous()).why};
  // A survivor of another history may have reached the old revision, and then only this shows it.
  if (!now.quorum) now.raft_index = best.raft_index;
  for (const MemberState& member : usable) {
    now.storage_versions.insert(member.storage_version);
    // After a linearizable read a follower is as good, unless a proxy may have sent that elsewhere.
    const bool is_current = member.Leads() || !member.members.empty();
    if (now.quorum && is_current) now.raft_index = std::max(now.raft_index, member.raft_index);
  }
  return now;
}

absl::StatusOr<MemberState> ChooseSnapshotSource(const std::vector<MemberState>& members,
                                                 uint64_t previous,
                                                 const std::set<uint64_t>& failed) {
  ASSIGN_OR_RETURN(std::vector<MemberState> usable, UsableMembers(members));
  std::erase_if(usable, [&](const MemberState& m) { return failed.contains(m.member_id); });
  if (usable.empty()) return NoMemberServes(members);
  if (!usable.front().quorum.ok()) return MostAdvanced(usable);
  const auto rank = [previous](const MemberState& m) {
    return std::pair(m.member_id == previous, m.Leads());
  };
  return *std::min_element(usable.begin(), usable.end(),
                           [&](const auto& a, const auto& b) { return rank(a) < rank(b); });
}

absl::StatusOr<MemberState> ChooseArchiveSource(const std::vector<MemberState>& members,
                                                uint64_t avoided) {
  ASSIGN_OR_RETURN(const std::vector<MemberState> usable, UsableMembers(members));
  if (!usable.front().quorum.ok()) {
    return base::Annotate(NoMemberServes(members), "the cluster has no quorum");
  }
  return *std::ranges::min_element(usable, {}, [avoided](const MemberState& m) {
    return std::pair(m.member_id == avoided, !m.Leads());
  });
}

}  // namespace capture
