#include "ops/survey.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <set>
#include <utility>

#include "agent/connect.h"
#include "base/status.h"
#include "base/urls.h"
#include "capture/membership.h"
#include "capture/quorum.h"
#include "net/http_client.h"
#include "ops/command_target.h"

namespace ops {
namespace {

constexpr base::Duration kSurveyTimeout = std::chrono::seconds(3);
constexpr base::Duration kQuickConnectTimeout = std::chrono::seconds(1);

// What is at an endpoint that did not answer our call: a member that refuses our certificate is
// alive all the same. Plain HTTP needs none, and a TLS server too responds to it, or hangs up.
enum class Presence { kNone, kSilent, kAlive };

Presence PresenceAt(const std::string& endpoint) {
  auto url = base::ParseUrl(endpoint);
  if (!url.ok()) return Presence::kNone;
  url->scheme = "http";
  const net::Interrupt never;
  const auto connection =
      net::HttpClient::Connect(*url, {.connect_timeout = kSurveyTimeout}, never);
  if (!connection.ok()) {
    // Only a refusal shows that nothing runs there; a timeout may be a partition or a firewall.
    const bool refused = base::Message(connection.status()).ends_with("connection refused");
    return refused || url->is_unix() ? Presence::kNone : Presence::kSilent;
  }
  (*connection)->set_timeout(kSurveyTimeout);
  if (!(*connection)->SendRequest({.target = "/version"}).ok()) return Presence::kAlive;
  return absl::IsDeadlineExceeded((*connection)->ReadHead().status()) ? Presence::kSilent
                                                                      : Presence::kAlive;
}

// Whether a call is worth its timeout: not where every connection is refused at once.
bool AnyoneListens(const std::vector<std::string>& endpoints, base::Duration timeout) {
  return std::any_of(endpoints.begin(), endpoints.end(), [&](const std::string& endpoint) {
    auto url = base::ParseUrl(endpoint);
    if (!url.ok() || url->is_unix()) return true;
    url->scheme = "http";
    const net::Interrupt never;
    return net::HttpClient::Connect(*url, {.connect_timeout = timeout}, never).ok();
  });
}

bool UsesRealNetwork(const Context& context) { return context.env.backends == nullptr; }

Survey AskMembers(const Context& context, const config::Cluster& asked,
                  const std::optional<capture::ExpectedHistory>& expected,
                  base::Duration connect_timeout) {
  Survey survey{.endpoints = asked.endpoints};

  if (UsesRealNetwork(context) && !AnyoneListens(asked.endpoints, connect_timeout)) return survey;
  // With authentication, opening takes a quorum and the right password; PresenceAt finds the rest.
  const auto cluster = agent::OpenCluster(context.env, asked);
  if (!cluster.ok()) return survey;
  for (capture::MemberState& member : (*cluster)->Survey(kSurveyTimeout)) {
    if (!member.status.ok()) continue;
    survey.has_quorum = survey.has_quorum || member.leader != 0;
    survey.answering.push_back(std::move(member));
  }
  if (survey.answering.empty() || (!survey.has_quorum && !expected.has_value())) return survey;
  (*cluster)->Expect(expected.value_or(capture::ExpectedHistory()));
  survey.view = (*cluster)->View(kSurveyTimeout);
  for (const capture::MemberState& member : survey.view.members) {
    if (!member.configured) survey.answering.push_back(member);
  }
  // A first member that was wiped leads a cluster of its own.
  if (std::holds_alternative<capture::Survivors>(survey.view.state)) {
    survey.has_quorum = std::ranges::any_of(survey.view.members, [](const auto& member) {
      return capture::IsSurvivor(member) && member.leader != 0;
    });
  } else if (!std::holds_alternative<capture::Silent>(survey.view.state)) {
    survey.has_quorum = true;
  }
  return survey;
}

Survey SurveyAt(const Context& context, const config::Cluster& asked,
                const std::optional<capture::ExpectedHistory>& expected) {
  Survey survey = AskMembers(context, asked, expected, kSurveyTimeout);
  if (!UsesRealNetwork(context)) return survey;
  for (const std::string& endpoint : asked.endpoints) {
    const auto answered = [&](const capture::MemberState& m) { return m.endpoint == endpoint; };
    if (std::any_of(survey.answering.begin(), survey.answering.end(), answered)) continue;
    const Presence presence = PresenceAt(endpoint);
    const bool configured = std::ranges::count(context.cluster.endpoints, endpoint) > 0;
    if (presence == Presence::kAlive && configured) survey.refusing = endpoint;
    if (presence == Presence::kAlive && !configured) survey.occupied.push_back(endpoint);
    if (presence == Presence::kSilent) survey.silent.push_back(endpoint);
  }
  return survey;
}

std::vector<std::string> UnaskedVoters(const config::Cluster& cluster,
                                       const capture::ExpectedHistory& expected,
                                       const Survey& survey) {
  const bool tls_only = capture::UsesTls(
      {.endpoints = cluster.endpoints,
       .tls = {.cert_file = cluster.tls.cert_file, .ca_file = cluster.tls.ca_file}});
  std::set<std::string> urls;
  for (const capture::HistoryMark& known : {expected.accepted, expected.followed}) {
    for (std::string& url : capture::UrlsOfOtherVoters(known, survey.answering, tls_only))
      urls.insert(std::move(url));
  }
  for (const std::string& endpoint : cluster.endpoints) urls.erase(endpoint);
  return {urls.begin(), urls.end()};
}

bool HadMemberAt(const capture::ExpectedHistory& expected,
                 const std::vector<std::string>& peer_urls) {
  const auto is_there = [&](const catalog::Member& one) {
    return std::ranges::find_first_of(one.peer_urls, peer_urls) != one.peer_urls.end();
  };
  return std::ranges::any_of(expected.accepted.members, is_there) ||
         std::ranges::any_of(expected.followed.members, is_there);
}

// A restored cluster has a new id at the old peer URLs.
bool MayBeMember(const capture::ExpectedHistory& expected, const capture::MemberState& member) {
  return member.cluster_id == expected.accepted.cluster_id ||
         member.cluster_id == expected.followed.cluster_id ||
         std::ranges::any_of(member.members, [&](const catalog::Member& one) {
           return HadMemberAt(expected, one.peer_urls);
         });
}

}  // namespace

restore::Live LiveOf(const capture::ClusterView& view) {
  restore::Live live;
  for (const capture::MemberState& member : view.members)
    live.highest_revision = std::max(live.highest_revision, member.revision);
  if (auto now = capture::HistoryOf(view.members); now.ok()) {
    const auto* const split = std::get_if<capture::Ambiguous>(&view.state);
    if (split != nullptr && split->twins) now->quorum = false;
    live.cluster = *std::move(now);
  }
  return live;
}

Survey SurveyCluster(const Context& context,
                     const std::optional<capture::ExpectedHistory>& expected) {
  return SurveyAt(context, context.cluster, expected);
}

Survey SurveyForRestore(const Context& context, const capture::ExpectedHistory& expected,
                        const std::vector<std::string>& peer_urls) {
  Survey survey = SurveyCluster(context, expected);
  if (survey.has_quorum || context.cluster.endpoints.empty()) return survey;

  config::Cluster voters = context.cluster;
  voters.endpoints = UnaskedVoters(context.cluster, expected, survey);
  if (voters.endpoints.empty()) return survey;
  const Survey others = SurveyAt(context, voters, capture::ExpectedHistory());
  std::vector<std::string> running, occupied = others.occupied;
  for (const capture::MemberState& member : others.view.members) {
    if (member.status.ok())
      (MayBeMember(expected, member) ? running : occupied).push_back(member.endpoint);
  }
  if (!peer_urls.empty() && !HadMemberAt(expected, peer_urls)) {
    survey.left_running = std::move(running);
  } else if (!running.empty()) {
    std::erase_if(voters.endpoints,
                  [&](const std::string& url) { return std::ranges::count(occupied, url) > 0; });
    voters.endpoints.insert(voters.endpoints.begin(), survey.endpoints.begin(),
                            survey.endpoints.end());
    survey = SurveyAt(context, voters, expected);
  } else {
    survey.silent.insert(survey.silent.end(), others.silent.begin(), others.silent.end());
  }
  survey.occupied.insert(survey.occupied.end(), occupied.begin(), occupied.end());
  return survey;
}

restore::Live LiveMembers(const Context& context, const capture::ExpectedHistory& expected) {
  const Survey survey = AskMembers(context, context.cluster, expected, kQuickConnectTimeout);
  if (const auto* split = std::get_if<capture::Ambiguous>(&survey.view.state))
    context.messages.Warn(split->why + "; the backups hold only one part");
  return LiveOf(survey.view);
}

void WarnOfPossibleMembers(const Context& context, const Survey& survey) {
  if (!survey.left_running.empty()) {
    context.messages.Warn(
        fmt::format("the backed-up cluster still runs at {}, and may have newer writes: unless you "
                    "are making a copy, back it up and stop it first (split-brain risk)",
                    fmt::join(survey.left_running, ", ")));
  }
  for (const std::string& url : survey.occupied) {
    context.messages.Warn(fmt::format(
        "something runs at {}, where a member was: make sure that it is no old member", url));
  }
  for (const std::string& endpoint : survey.silent) {
    context.messages.Warn(
        fmt::format("{} does not respond: it may be a new member that waits for the others, or "
                    "unreachable from here; make sure that no old member runs there",
                    endpoint));
  }
}

std::string RefusingText(const Context& context, const Survey& survey) {
  if (context.cluster.user.has_value() && !survey.has_quorum) {
    return fmt::format(
        "{} is alive, but this keeper cannot log in. If the quorum is lost, nobody can: `{}` keeps "
        "that member's data. Otherwise fix `tls` or `user` in the configuration",
        survey.refusing, ReadingCommand(context, "recover"));
  }
  return fmt::format(
      "{} is alive, but rejects this keeper: fix `tls` or `user` in the configuration, stop it if "
      "it is an old member, or remove it from `endpoints` if it is not a member",
      survey.refusing);
}

}  // namespace ops
