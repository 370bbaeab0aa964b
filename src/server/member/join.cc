#include "member/join.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "base/bytes.h"
#include "base/log.h"
#include "base/status.h"
#include "member/peer_responses.h"

namespace member {
namespace {

// For a member that should be running.
constexpr base::Duration kJoinTimeout = std::chrono::seconds(10);
// For an address that may lead nowhere, so that the whole time passes.
constexpr base::Duration kBootstrapCheckTimeout = std::chrono::seconds(3);
// For one that could only confirm what another has told.
constexpr base::Duration kSecondOpinionTimeout = std::chrono::milliseconds(500);
constexpr int kOk = 200;
constexpr int kPreconditionFailed = 412;

absl::Status CannotJoin(const std::string& text) { return absl::FailedPreconditionError(text); }

absl::Status AlreadyBootstrapped(const MemberOptions& options, uint64_t id) {
  return CannotJoin(
      fmt::format("member {} has already been bootstrapped, and {} does not hold its log: put the "
                  "data directory back, or remove the member and add it again",
                  base::IdToHex(id), options.data_dir));
}

absl::StatusOr<RemoteCluster> AskMembers(peer::Transport& transport, const std::string& url,
                                         base::Duration timeout) {
  ASSIGN_OR_RETURN(const peer::Answer answer, transport.Ask(url, {.path = "/members"}, timeout));
  return DecodeRemoteCluster(answer);
}

absl::StatusOr<MemberVersions> AskVersions(peer::Transport& transport,
                                           const std::vector<std::string>& urls,
                                           base::Duration timeout) {
  absl::StatusOr<MemberVersions> versions = absl::UnavailableError("no URL");
  for (const std::string& url : urls) {
    const auto answer = transport.Ask(url, {.path = "/version"}, timeout);
    versions = answer.ok() ? DecodeVersions(*answer) : answer.status();
    if (versions.ok()) break;
  }
  return versions;
}

// The list of members does not tell who responds. A request for the stream of member `id`,
// addressed to nobody, does: a member refuses its own id as the sender, and a peer's for the wrong
// address.
bool IsAnotherMemberAt(const std::string& url, const MemberOptions& options, uint64_t id,
                       uint64_t cluster_id, peer::Transport& transport) {
  const auto response = transport.Ask(url,
                                      {.path = "/raft/stream/message/" + base::IdToHex(id),
                                       .headers = {{"X-Server-Version", options.version},
                                                   {"X-Etcd-Cluster-ID", base::IdToHex(cluster_id)},
                                                   {"X-Raft-To", "0"}}},
                                      kBootstrapCheckTimeout);
  return response.ok() && response->status == kPreconditionFailed &&
         response->body.starts_with("to field mismatch");
}

// All peer URLs of the others, sorted.
std::vector<std::string> OtherUrls(const MemberOptions& options) {
  std::vector<std::string> urls;
  for (const auto& [name, theirs] : options.initial_cluster) {
    if (name != options.name) urls.insert(urls.end(), theirs.begin(), theirs.end());
  }
  std::sort(urls.begin(), urls.end());
  return urls;
}

std::vector<std::string> Sorted(std::vector<std::string> urls) {
  std::sort(urls.begin(), urls.end());
  return urls;
}

// The entry of options.initial_cluster for each member that has one, by id. No entry is used twice,
// and names are resolved only for what does not match as text.
std::map<uint64_t, std::string> MatchNames(const MemberOptions& options,
                                           const std::vector<cluster::Member>& members) {
  std::map<uint64_t, std::string> names;
  auto unused = options.initial_cluster;
  for (const bool resolve : {false, true}) {
    if (resolve && !options.same_urls) break;
    for (const cluster::Member& member : members) {
      if (names.contains(member.id)) continue;
      const auto named = std::find_if(unused.begin(), unused.end(), [&](const auto& entry) {
        return resolve ? options.same_urls(entry.second, member.peer_urls)
                       : Sorted(entry.second) == Sorted(member.peer_urls);
      });
      if (named == unused.end()) continue;
      names[member.id] = named->first;
      unused.erase(named);
    }
  }
  return names;
}

// The response is linearizable, so the first one counts.
bool IsDowngrading(const std::vector<cluster::Member>& others, peer::Transport& transport) {
  for (const cluster::Member& other : others) {
    for (const std::string& url : other.peer_urls) {
      const auto enabled = transport.Ask(url, {.path = "/downgrade/enabled"}, kJoinTimeout);
      if (enabled.ok() && enabled->status == kOk) return enabled->body == "true";
    }
  }
  return false;
}

absl::Status CheckVersions(const MemberOptions& options, const std::vector<cluster::Member>& others,
                           peer::Transport& transport) {
  ASSIGN_OR_RETURN(const cluster::Version own, cluster::ParseVersion(options.version));
  constexpr std::pair kOldest(3, 0);
  // During a downgrade only a member of the older version may join.
  const bool downgrading = IsDowngrading(others, transport);
  const std::pair newest(own.major, own.minor + (downgrading ? 1 : 0));
  const std::pair oldest = downgrading ? newest : kOldest;
  bool compatible = false;
  bool responded = false;
  for (const cluster::Member& other : others) {
    const auto versions =
        AskVersions(transport, other.peer_urls, compatible ? kSecondOpinionTimeout : kJoinTimeout);
    if (!versions.ok()) {
      LOG_WARN("failed to get version", {"remote-member-id", base::IdToHex(other.id)},
               {"error", versions.status()});
      continue;
    }
    responded = true;
    const std::optional<cluster::Version>& decided = versions->cluster;
    if (!decided.has_value()) continue;
    const std::pair minor(decided->major, decided->minor);
    if (minor < oldest || minor > newest) {
      compatible = false;
      break;
    }
    compatible = true;
  }
  if (compatible) return absl::OkStatus();
  if (!responded)
    return CannotJoin("cannot fetch cluster info from peer urls: no member tells its version");
  return CannotJoin(fmt::format("incompatible with current running cluster{}",
                                downgrading ? ": a downgrade is in progress" : ""));
}

}  // namespace

absl::StatusOr<JoinedCluster> JoinCluster(const MemberOptions& options,
                                          peer::Transport& transport) {
  const auto own = options.initial_cluster.find(options.name);
  if (own == options.initial_cluster.end()) {
    return CannotJoin(fmt::format(
        "couldn't find local name \"{}\" in the initial cluster configuration", options.name));
  }
  std::optional<RemoteCluster> remote;
  std::string responding_url;
  for (const std::string& url : OtherUrls(options)) {
    auto asked = AskMembers(transport, url, kJoinTimeout);
    if (asked.ok()) {
      remote = *std::move(asked);
      responding_url = url;
      break;
    }
    LOG_WARN("failed to get cluster response", {"address", url + "/members"},
             {"error", asked.status()});
  }
  if (!remote) {
    return CannotJoin(
        "cannot fetch cluster info from peer urls: could not retrieve cluster information from the "
        "given URLs");
  }
  const auto invalid = [&](std::string_view why) {
    std::string members;
    for (const cluster::Member& member : remote->members)
      members += (members.empty() ? "" : " ") + cluster::EncodeMember(member);
    return CannotJoin(fmt::format(
        "error validating peerURLs {{ClusterID:{} Members:[{}] RemovedMemberIDs:[]}}: {}",
        base::IdToHex(remote->cluster_id), members, why));
  };
  if (remote->members.size() != options.initial_cluster.size())
    return invalid("member count is unequal");
  const std::map<uint64_t, std::string> names = MatchNames(options, remote->members);
  JoinedCluster joined{.cluster_id = remote->cluster_id};
  size_t learners = 0;
  for (const cluster::Member& member : remote->members) {
    learners += member.is_learner ? 1 : 0;
    const auto named = names.find(member.id);
    if (named == names.end()) {
      return invalid(fmt::format("unmatched member while checking PeerURLs (\"{}\")",
                                 fmt::join(member.peer_urls, ",")));
    }
    if (named->second == options.name) {
      joined.member_id = member.id;
    } else {
      joined.others.push_back(member);
    }
  }
  if (joined.member_id == 0) return invalid("unmatched member while checking PeerURLs");
  if (HasServed(remote->members, joined.member_id))
    return AlreadyBootstrapped(options, joined.member_id);
  if (learners > options.max_learners)
    return CannotJoin("membership: too many learner members in cluster");
  // The one that is known to respond goes first, so that nothing waits long for a frozen one.
  std::vector<cluster::Member> to_ask = joined.others;
  std::stable_partition(to_ask.begin(), to_ask.end(), [&](const cluster::Member& other) {
    return std::ranges::count(options.initial_cluster.at(names.at(other.id)), responding_url) > 0;
  });
  RETURN_IF_ERROR(CheckVersions(options, to_ask, transport));
  return joined;
}

bool HasServed(const std::vector<cluster::Member>& members, uint64_t id) {
  return std::any_of(members.begin(), members.end(), [id](const cluster::Member& member) {
    return member.id == id && !member.client_urls.empty();
  });
}

absl::Status CheckNotBootstrapped(const MemberOptions& options, uint64_t member_id,
                                  peer::Transport& transport) {
  for (const std::string& url : OtherUrls(options)) {
    const auto remote = AskMembers(transport, url, kBootstrapCheckTimeout);
    if (!remote.ok()) continue;  // in a new cluster the others may not have started yet
    // One that is behind may not know, so all are asked.
    if (HasServed(remote->members, member_id)) return AlreadyBootstrapped(options, member_id);
  }
  return absl::OkStatus();
}

absl::Status CheckNotRunningElsewhere(const MemberOptions& options, const cluster::Member& self,
                                      uint64_t cluster_id, peer::Transport& transport) {
  const auto has = [](const std::vector<std::string>& urls, const std::string& url) {
    return std::find(urls.begin(), urls.end(), url) != urls.end();
  };
  for (const std::string& url : self.peer_urls) {
    if (has(options.peer_urls, url)) continue;
    // If the URL leads to this process, that refuses requests until it has started.
    const auto remote = AskMembers(transport, url, kBootstrapCheckTimeout);
    if (!remote.ok() || remote->cluster_id != cluster_id) continue;
    for (const cluster::Member& member : remote->members) {
      // The db may be older than a change that gave the URL to another member.
      if (member.id != self.id || !has(member.peer_urls, url)) continue;
      if (IsAnotherMemberAt(url, options, self.id, cluster_id, transport)) continue;
      return CannotJoin(fmt::format(
          "member {} is already running at {}, so {} is a copy of its data directory: to move "
          "the member, stop it and copy again; to add one, use `member add` and an empty directory",
          base::IdToHex(self.id), url, options.data_dir));
    }
  }
  return absl::OkStatus();
}

absl::Status CheckNotRestoredAlone(const MemberOptions& options,
                                   const cluster::Membership::View& members, uint64_t member_id,
                                   uint64_t cluster_id, peer::Transport& transport) {
  for (const auto& [id, other] : members.members) {
    if (id == member_id) continue;
    for (const std::string& url : other.peer_urls) {
      const auto remote = AskMembers(transport, url, kBootstrapCheckTimeout);
      if (!remote.ok() || remote->cluster_id != cluster_id) continue;
      if (!HasServed(remote->members, member_id)) continue;
      return CannotJoin(
          fmt::format("{} was restored, but the member at {} was not restored with it, and knows "
                      "member {} from "
                      "before: stop and restore every member, or remove this one and add it again "
                      "with an empty "
                      "data directory",
                      options.data_dir, url, base::IdToHex(member_id)));
    }
  }
  return absl::OkStatus();
}

}  // namespace member
