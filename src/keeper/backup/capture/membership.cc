#include "capture/membership.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <tuple>
#include <utility>

#include "base/status.h"
#include "capture/quorum.h"

namespace capture {
namespace {

bool Lists(const std::vector<catalog::Member>& members, uint64_t id) {
  return std::ranges::find(members, id, &catalog::Member::id) != members.end();
}

// A linearizable read of one cluster never returns less than an earlier one.
bool FellBehind(const MemberState& a, const MemberState& b) {
  return a.later_revision != 0 && b.quorum.ok() && a.later_revision < b.revision;
}

// Copies of a lone member have its id, but each publishes its own client URLs.
bool AreCopies(const MemberState& a, const MemberState& b) {
  const auto is_alone = [](const MemberState& one) {
    return one.quorum.ok() && one.members.size() == 1 && !one.members[0].client_urls.empty();
  };
  return is_alone(a) && is_alone(b) && a.members != b.members;
}

// Members of one cluster list each other. One that gave no list contradicts nobody.
bool AreOneCluster(const MemberState& a, const MemberState& b) {
  if (a.cluster_id != b.cluster_id || FellBehind(a, b) || FellBehind(b, a) || AreCopies(a, b))
    return false;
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
  if (member.shares_rows) {
    return base::MakeStatus(
        kCode,
        "it has left the cluster of {} with its data, as --force-new-cluster does, and may "
        "have taken writes since; save its snapshot before you stop it",
        best.endpoint);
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

// A wiped member founds its cluster alone. After a restore that has the id from before it.
bool LooksWiped(const MemberState& member, const MemberState& best) {
  if (member.shares_rows) return false;
  return member.revision <= 1 ||
         (VoterCount(member.members) == 1 && VoterCount(best.members) > 1 &&
          (member.cluster_id == best.cluster_id || member.revision < best.revision));
}

std::optional<Ambiguous> SplitOf(const MemberState& best, const std::vector<MemberState>& members) {
  Ambiguous split;
  for (const MemberState& member : members) {
    if (!best.quorum.ok() || !member.quorum.ok() || !member.configured ||
        member.endpoint == best.endpoint || AreOneCluster(best, member) ||
        LooksWiped(member, best)) {
      continue;
    }
    split.why += (split.why.empty() ? "" : ", ") + member.endpoint;
    split.twins |= member.cluster_id == best.cluster_id && VoterCount(best.members) <= 1;
  }
  if (split.why.empty()) return std::nullopt;
  split.why =
      fmt::format("the cluster is split: {} takes writes apart from {}", best.endpoint, split.why);
  return split;
}

}  // namespace

size_t VoterCount(const std::vector<catalog::Member>& members) {
  return static_cast<size_t>(std::ranges::count(members, false, &catalog::Member::learner));
}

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

bool NeedsStandIn(const HistoryMark& known, const std::vector<MemberState>& members) {
  return std::ranges::all_of(
             members,
             [&](const MemberState& member) {
               const auto is_it = [&](const catalog::Member& one) {
                 return std::ranges::count(one.client_urls, member.endpoint) > 0;
               };
               return !member.configured ||
                      (IsUnreachable(member.status) && std::ranges::any_of(known.members, is_it));
             }) &&
         !members.empty();
}

bool IsSuccessorInDoubt(const ExpectedHistory& expected, const std::vector<MemberState>& members) {
  const auto& [known, followed] = expected;
  const bool same = followed.cluster_id == known.cluster_id && HaveSameMembers(followed, known) &&
                    followed.revision >= known.revision && followed.raft_index >= known.raft_index;
  if (same || VoterCount(followed.members) < 2) return false;
  const MemberState* best = BestClaim(known, members);
  return best != nullptr && !Continues(known, *best) && IsInDoubt(followed, members);
}

bool UsesTls(const client::Options& options) {
  return !options.tls.ca_file.empty() || !options.tls.cert_file.empty() ||
         std::ranges::any_of(options.endpoints, [](const std::string& endpoint) {
           return endpoint.starts_with("https:") || endpoint.starts_with("unixs:");
         });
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

ClusterView Identify(const HistoryMark& known, std::vector<MemberState> members) {
  ClusterView view;
  bool stand_in = false;
  if (const MemberState* found = BestClaim(known, members)) {
    const MemberState best = *found;
    const std::optional<Ambiguous> split = SplitOf(best, members);
    view.state = Survivors();
    if (best.quorum.ok()) view.state = Quorate();
    if (split.has_value()) view.state = *split;
    stand_in = NeedsStandIn(known, members);
    for (MemberState& member : members) {
      member.split = split;
      if (!member.quorum.ok() && !IsSurvivor(member)) continue;
      // A member that is cut off has an old list, and is not read beside a quorum anyway.
      if (!member.quorum.ok() && best.quorum.ok()) continue;
      if (absl::Status why = WhyPassedOver(known, best, member); !why.ok()) member.quorum = why;
      stand_in |= !best.configured && member.configured && member.cluster_id == best.cluster_id;
    }
  }
  std::erase_if(members, [&](const MemberState& member) {
    return !member.configured && !(stand_in && member.status.ok());
  });
  view.members = std::move(members);
  return view;
}

}  // namespace capture
