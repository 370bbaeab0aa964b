#include "dashboard/members.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <tuple>
#include <utility>

#include "agent/connect.h"
#include "agent/history.h"
#include "base/status.h"
#include "capture/membership.h"
#include "ops/status.h"
#include "web/client.h"

namespace dashboard {
namespace {

constexpr base::Duration kMembersTimeout = std::chrono::seconds(3);

// The response of the member itself, or else whatever is at one of its URLs. Null: it was not
// called.
const capture::MemberState* StateOf(uint64_t cluster_id, const catalog::Member& member,
                                    const std::vector<capture::MemberState>& states) {
  const capture::MemberState* best = nullptr;
  int best_rank = 0;
  for (const capture::MemberState& state : states) {
    int rank = std::ranges::count(member.client_urls, state.endpoint) > 0 ? 1 : 0;
    if (state.status.ok() && state.cluster_id == cluster_id && state.member_id == member.id) {
      rank = state.quorum.ok() ? 3 : 2;
    }
    if (rank > best_rank) std::tie(best, best_rank) = std::pair(&state, rank);
  }
  return best;
}

// Empty if the member is healthy.
std::string ProblemOf(const capture::MemberState& state) {
  if (!state.errors.empty()) return fmt::format("{}", fmt::join(state.errors, "; "));
  // A learner serves no linearizable read.
  if (state.is_learner) return state.leader == 0 ? "it knows no leader" : "";
  return std::string(base::Message(state.quorum));
}

nlohmann::json MemberJson(uint64_t cluster_id, const catalog::Member& member,
                          const capture::MemberState* state) {
  nlohmann::json out = {{"id", fmt::format("{:x}", member.id)},
                        {"name", member.name},
                        {"client_urls", member.client_urls},
                        {"role", member.learner ? "learner" : "voter"},
                        {"health", "unknown"}};
  if (state == nullptr) return out;
  if (!state->status.ok()) {
    out.update({{"health", "unreachable"}, {"problem", base::Message(state->status)}});
    return out;
  }
  if (state->cluster_id != cluster_id || state->member_id != member.id) {
    out.update({{"health", "unreachable"}, {"problem", "another member responds at its URL"}});
    return out;
  }
  const std::string problem = ProblemOf(*state);
  out.update({{"health", problem.empty() ? "healthy" : "unhealthy"},
              {"version", state->version},
              {"db_bytes", state->db_bytes},
              {"revision", state->revision}});
  if (!problem.empty()) out["problem"] = problem;
  // A member that is cut off, or that was wiped, may take itself for the leader.
  if (state->quorum.ok()) out["role"] = state->Leads() ? "leader" : "follower";
  return out;
}

// Without endpoints, or if no client can be made, there is no response.
std::vector<capture::MemberState> CallMembers(const ops::Context& context,
                                              const config::Cluster& cluster,
                                              const capture::ExpectedHistory& expected) {
  if (cluster.endpoints.empty()) return {};
  auto opened = agent::OpenCluster(context.env, cluster);
  if (!opened.ok()) {
    context.messages.Warn(
        fmt::format("cannot call the members: {}", base::Message(opened.status())));
    return {};
  }
  (*opened)->Expect(expected);
  return (*opened)->SurveyQuorum(kMembersTimeout);
}

void AddRecordedNames(const catalog::Inventory& inventory, std::vector<catalog::Member>* members) {
  for (const catalog::Object& object : inventory.objects) {
    for (const catalog::Member& named : object.members) {
      const auto member = std::ranges::find(*members, named.id, &catalog::Member::id);
      if (member != members->end() && !named.name.empty()) member->name = named.name;
    }
  }
}

// The client URLs of the members that have not been called, learners too.
std::vector<std::string> UrlsLeft(const config::Cluster& cluster, capture::HistoryMark mark,
                                  const std::vector<capture::MemberState>& states) {
  for (catalog::Member& member : mark.members) member.learner = false;
  const bool tls = !cluster.tls.ca_file.empty() || !cluster.tls.cert_file.empty() ||
                   std::ranges::any_of(cluster.endpoints, [](const std::string& endpoint) {
                     return endpoint.starts_with("https:") || endpoint.starts_with("unixs:");
                   });
  return capture::UrlsOfOtherVoters(mark, states, tls);
}

// Through the API both servers report etcd's version; only their metrics tell them apart. A member
// that serves none gets no `server`.
void AddServer(const config::Cluster& cluster, const std::string& endpoint,
               nlohmann::json* member) {
  const auto index = static_cast<size_t>(std::ranges::find(cluster.endpoints, endpoint) -
                                         cluster.endpoints.begin());
  const auto page = web::Client().Send(
      {.url = (index < cluster.metrics_endpoints.size() ? cluster.metrics_endpoints[index]
                                                        : endpoint) +
              "/metrics",
       .body_bytes_max = size_t{16} << 20,
       .timeout = kMembersTimeout,
       .tls = {.ca_file = cluster.tls.ca_file,
               .cert_file = cluster.tls.cert_file,
               .key_file = cluster.tls.key_file},
       .proxy = ""});
  if (!page.ok() || page->status != 200) return;
  constexpr std::string_view kSeries = "\nengram_version{version=\"";
  constexpr size_t kVersionBytesMax = 32;
  if (const size_t at = page->body.find(kSeries); at != std::string::npos) {
    const std::string rest = page->body.substr(at + kSeries.size(), kVersionBytesMax);
    member->update({{"server", "Engram"}, {"engram_version", rest.substr(0, rest.find('"'))}});
  } else if (page->body.find("\netcd_server_version{") != std::string::npos) {
    (*member)["server"] = "etcd";
  }
}

}  // namespace

nlohmann::json MembersJson(uint64_t cluster_id, std::vector<catalog::Member> listed,
                           const std::vector<capture::MemberState>& states) {
  std::ranges::stable_sort(listed, {}, &catalog::Member::name);
  nlohmann::json out = nlohmann::json::array();
  for (const catalog::Member& member : listed) {
    out.push_back(MemberJson(cluster_id, member, StateOf(cluster_id, member, states)));
  }
  return out;
}

nlohmann::json AskMembers(const ops::Context& context, const ops::Backups& backups) {
  const agent::StateFile saved = ops::SavedState(context.env, context.config, context.cluster);
  const capture::ExpectedHistory expected = agent::ExpectedMarks(
      backups.inventory(),
      saved.timeline != catalog::Timeline() ? std::optional(saved) : std::nullopt);
  std::vector<capture::MemberState> states = CallMembers(context, context.cluster, expected);

  capture::HistoryMark mark = expected.accepted;
  const auto source = std::ranges::find_if(states, [](const capture::MemberState& state) {
    return state.quorum.ok() && !state.members.empty();
  });
  const bool confirmed = source != states.end();
  if (confirmed) {
    mark = capture::MarkOf(*source);
  } else {
    AddRecordedNames(backups.inventory(), &mark.members);
  }

  const std::vector<std::string> left = UrlsLeft(context.cluster, mark, states);
  if (!states.empty() && !left.empty()) {
    config::Cluster all = context.cluster;
    all.endpoints = left;
    for (const capture::MemberState& state : states) {
      all.endpoints.push_back(state.endpoint);
    }
    states = CallMembers(context, all, expected);
  }
  nlohmann::json members = MembersJson(mark.cluster_id, mark.members, states);
  for (const catalog::Member& listed : mark.members) {
    for (nlohmann::json& member : members) {
      if (member["id"] != fmt::format("{:x}", listed.id) || !member.contains("version")) continue;
      AddServer(context.cluster, StateOf(mark.cluster_id, listed, states)->endpoint, &member);
    }
  }
  return {{"confirmed", confirmed}, {"members", std::move(members)}};
}

}  // namespace dashboard
