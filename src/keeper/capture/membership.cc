#include "capture/membership.h"

#include <fmt/format.h>

#include <algorithm>
#include <tuple>

#include "base/status.h"
#include "capture/quorum.h"

namespace capture {
namespace {

bool Lists(const std::vector<catalog::Member>& members, uint64_t id) {
  return std::ranges::find(members, id, &catalog::Member::id) != members.end();
}

size_t VoterCount(const std::vector<catalog::Member>& members) {
  return static_cast<size_t>(std::ranges::count(members, false, &catalog::Member::learner));
}

// Members of one cluster list each other. One that gave no list contradicts nobody.
bool AreOneCluster(const MemberState& a, const MemberState& b) {
  if (a.cluster_id != b.cluster_id) return false;
  return a.members.empty() || b.members.empty() ||
         (Lists(a.members, b.member_id) && Lists(b.members, a.member_id));
}

bool Continues(const HistoryMark& known, const MemberState& member) {
  return WhyAnotherHistory(known, MarkOf(member)).empty();
}

// Orders the claims to be the known cluster. The quorum of a single voter is only its own word, so
// it ranks below a survivor of several.
auto ClaimOf(const HistoryMark& known, const MemberState& member) {
  const size_t voters = VoterCount(member.members);
  const bool majority = HasMajorityOf(known.members, member.members);
  return std::tuple(Continues(known, member), member.quorum.ok() && voters > 1,
                    majority && VoterCount(known.members) > 1, voters, majority, member.quorum.ok(),
                    !member.corrupt, member.configured, member.revision);
}

// Null: nobody responds. A survivor has no claim against a quorum with another cluster id: it is
// what a restore has left of the old cluster.
const MemberState* BestClaim(const HistoryMark& known, const std::vector<MemberState>& members) {
  const auto is_replaced = [&](const MemberState& survivor) {
    return std::ranges::any_of(members, [&](const MemberState& other) {
      return other.quorum.ok() && other.cluster_id != survivor.cluster_id;
    });
  };
  const MemberState* best = nullptr;
  for (const MemberState& member : members) {
    if (!member.quorum.ok() && (!IsSurvivor(member) || is_replaced(member))) continue;
    // A stranger may have taken over the address of an old member.
    if (!member.configured && !Continues(known, member)) continue;
    if (best == nullptr || ClaimOf(known, member) > ClaimOf(known, *best)) best = &member;
  }
  return best;
}

absl::Status WhyPassedOver(const HistoryMark& known, const MemberState& best,
                           const MemberState& member) {
  constexpr absl::StatusCode kCode = absl::StatusCode::kFailedPrecondition;
  if (AreOneCluster(best, member)) {
    const bool avoidable = member.corrupt && !best.corrupt && best.quorum.ok();
    return avoidable ? base::MakeStatus(kCode, "it has a CORRUPT alarm") : absl::OkStatus();
  }
  if (member.cluster_id == best.cluster_id) {
    return base::MakeStatus(kCode,
                            "it has the cluster's id, but is not in one cluster with {}; if it was "
                            "wiped, stop it, delete its data and add it as a new member",
                            best.endpoint);
  }
  // Of two unknown clusters neither is preferred.
  if (!Continues(known, best)) return absl::OkStatus();
  return base::MakeStatus(
      kCode,
      "it belongs to cluster {:x}, while the backed-up cluster {:x} still runs at {}; give a copy "
      "its own cluster name or store, or stop the cluster that it replaces",
      member.cluster_id, best.cluster_id, best.endpoint);
}

}  // namespace

HistoryMark MarkOf(const MemberState& member) {
  return {.cluster_id = member.cluster_id,
          .revision = member.revision,
          .raft_index = member.raft_index,
          .quorum = member.quorum.ok(),
          .members = member.members};
}

bool HasMajorityOf(const std::vector<catalog::Member>& known,
                   const std::vector<catalog::Member>& members) {
  const auto listed = std::ranges::count_if(known, [&](const catalog::Member& voter) {
    return !voter.learner && Lists(members, voter.id);
  });
  return 2 * static_cast<size_t>(listed) > VoterCount(known);
}

bool IsInDoubt(const HistoryMark& known, const std::vector<MemberState>& members) {
  const MemberState* best = BestClaim(known, members);
  if (best == nullptr) return false;
  if (best->corrupt || (best->quorum.ok() && known.cluster_id != 0 && !Continues(known, *best))) {
    return true;
  }
  return known.members.empty() ? VoterCount(best->members) == 1
                               : !HasMajorityOf(known.members, best->members);
}

bool IsSuccessorInDoubt(const ExpectedHistory& expected, const std::vector<MemberState>& members) {
  const auto& [known, followed] = expected;
  const bool same = followed.cluster_id == known.cluster_id && HaveSameMembers(followed, known) &&
                    followed.revision >= known.revision && followed.raft_index >= known.raft_index;
  if (same || VoterCount(followed.members) < 2) return false;
  const MemberState* best = BestClaim(known, members);
  return best != nullptr && !Continues(known, *best) && IsInDoubt(followed, members);
}

std::vector<std::string> UrlsOfOtherVoters(const HistoryMark& known,
                                           const std::vector<MemberState>& members, bool tls_only) {
  std::vector<std::string> urls;
  for (const catalog::Member& voter : known.members) {
    const auto url = std::ranges::find_if(voter.client_urls, [&](const std::string& one) {
      return !tls_only || one.starts_with("https:") || one.starts_with("unixs:");
    });
    if (voter.learner || url == voter.client_urls.end()) continue;
    const bool called = std::ranges::any_of(members, [&](const MemberState& member) {
      return member.endpoint == *url ||
             (member.member_id == voter.id && member.cluster_id == known.cluster_id);
    });
    if (!called) urls.push_back(*url);
  }
  return urls;
}

void PassOverStrangers(const HistoryMark& known, std::vector<MemberState>* members) {
  bool stand_in = false;
  if (const MemberState* found = BestClaim(known, *members)) {
    const MemberState best = *found;
    for (MemberState& member : *members) {
      if (!member.quorum.ok() && !IsSurvivor(member)) continue;
      // A member that is cut off has an old list, and is not read beside a quorum anyway.
      if (!member.quorum.ok() && best.quorum.ok()) continue;
      if (absl::Status why = WhyPassedOver(known, best, member); !why.ok()) member.quorum = why;
      stand_in |= !best.configured && member.configured && member.cluster_id == best.cluster_id;
    }
  }
  std::erase_if(*members, [&](const MemberState& member) {
    return !member.configured && !(stand_in && member.status.ok());
  });
}

}  // namespace capture
