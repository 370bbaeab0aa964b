#include "recover/endpoints.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "base/status.h"
#include "capture/quorum.h"

namespace recover {
namespace {

Host HostOfEndpoint(const capture::MemberState& member) {
  // The view does not say whether a member that it passed over has served the read.
  const bool quorum = member.quorum.ok() || (!capture::IsSurvivor(member) && member.leader != 0);
  return {{.has_data = true,
           .running = true,
           .response = Response{.cluster_id = member.cluster_id,
                                .member_id = member.member_id,
                                .revision = member.revision,
                                .raft_index = member.raft_index,
                                .quorum = quorum,
                                .corrupt = member.accused,
                                .alarm = member.alarm,
                                .members = member.members}}};
}

}  // namespace

Observations ObserveEndpoints(Known known, const capture::ClusterView& view,
                              const std::vector<std::string>& silent) {
  Observations seen{.known = std::move(known), .by_endpoints = true};
  for (const capture::MemberState& member : view.members) {
    const auto own = std::ranges::find(member.members, member.member_id, &catalog::Member::id);
    if (own != member.members.end() && !own->peer_urls.empty())
      seen.hosts.try_emplace(own->peer_urls.front(), HostOfEndpoint(member));
  }
  for (const capture::MemberState& member : view.members) {
    if (!member.quorum.ok()) continue;
    for (const catalog::Member& other : member.members) {
      const bool failed =
          std::ranges::find_first_of(other.client_urls, silent) != other.client_urls.end() &&
          std::ranges::count(member.members, other.client_urls, &catalog::Member::client_urls) == 1;
      if (!failed && !other.peer_urls.empty())
        seen.hosts.try_emplace(other.peer_urls.front(), HostOfEndpoint(member));
    }
  }
  for (const Roster::Entry& entry : RosterOf(seen, {}).entries)
    seen.hosts.try_emplace(entry.destination);
  return seen;
}

absl::StatusOr<Course> CourseOf(const Observations& seen, Quorum quorum, bool insists) {
  const absl::StatusOr<Plan> decided = Decide(seen, {.to = insists ? "latest" : ""});
  Course course{.is_alive = quorum != Quorum::kNone};
  if (absl::IsAlreadyExists(decided.status())) {
    if (!course.is_alive) return decided.status();
    course.refusal = base::Message(decided.status());
  }
  if (!decided.ok()) return course;
  const bool restores = decided->journal.action == Action::kRestore;
  if (quorum == Quorum::kShown) course.is_alive = !restores;
  if (restores == course.is_alive) return course;
  if (quorum == Quorum::kShown && !restores) course.repair = *decided;
  for (const Member& member : decided->members) {
    if (!seen.hosts.at(member.destination).response) course.unseen.push_back(member.seat.name);
  }
  if (!decided->journal.set_aside.empty()) course.gives_up = LossText(decided->journal);
  return course;
}

absl::StatusOr<Plan> RestoreOnto(std::vector<catalog::Member> members, const std::string& to) {
  return Decide(ObserveEndpoints({.members = std::move(members)}, {}, {}), {.to = to});
}

}  // namespace recover
