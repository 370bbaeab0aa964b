#include "capture/cluster.h"

#include <algorithm>
#include <set>
#include <utility>

#include "base/status.h"
#include "capture/membership.h"
#include "capture/quorum.h"
#include "client/methods.h"
#include "proto/rpc.pb.h"

namespace capture {
namespace {

constexpr base::Duration kFirstRound = std::chrono::seconds(1);
constexpr base::Duration kBetweenRounds = std::chrono::milliseconds(200);
// For so long after a quorum was awaited in vain, it is not awaited again.
constexpr base::Duration kQuorumMissedFor = std::chrono::seconds(10);
constexpr int64_t kSampledKeys = 64;

// An alarm reads "memberID:7 alarm:CORRUPT". Without an id, it is not known which member is wrong.
void ReadAlarms(MemberState* member) {
  member->alarm.clear();
  member->corrupt = member->accused = false;
  for (const std::string& error : member->errors) {
    if (error.find("NOSPACE") != std::string::npos) member->alarm = "NOSPACE";
    // Autopilot's equal of an alarm without an id.
    if (error == "engram: disputed") member->corrupt = true;
    if (error.find("CORRUPT") == std::string::npos) continue;
    member->alarm = "CORRUPT";
    member->accused |= error.starts_with(fmt::format("memberID:{} ", member->member_id));
    member->corrupt |= member->accused || !error.starts_with("memberID:");
  }
}

absl::Status ReadStatus(client::Client& client, base::Duration timeout, MemberState* state) {
  ASSIGN_OR_RETURN(const auto answer,
                   client.Call(client::kStatus, {}, {.timeout = timeout, .fail_fast = true}));
  state->cluster_id = answer.header().cluster_id();
  state->member_id = answer.header().member_id();
  state->leader = answer.leader();
  state->revision = answer.header().revision();
  state->raft_index = answer.raftindex();
  state->version = answer.version();
  state->storage_version = answer.storageversion();
  state->db_bytes = answer.dbsize();
  state->quota_bytes = static_cast<uint64_t>(std::max<int64_t>(0, answer.dbsizequota()));
  state->is_learner = answer.islearner();
  state->errors.assign(answer.errors().begin(), answer.errors().end());
  ReadAlarms(state);
  return absl::OkStatus();
}

absl::Status ReadMemberList(client::Client& client, base::Duration timeout, MemberState* state) {
  const auto list = client.Call(client::kMemberList, {}, {.timeout = timeout, .fail_fast = true});
  // A proxy may refuse the call, or list other proxies: then it gives no evidence either way.
  if (!list.ok()) return IsUnreachable(list.status()) ? list.status() : absl::OkStatus();
  for (const etcdserverpb::Member& member : list->members()) {
    state->members.push_back(
        {.id = member.id(),
         .name = member.name(),
         .peer_urls = {member.peerurls().begin(), member.peerurls().end()},
         .client_urls = {member.clienturls().begin(), member.clienturls().end()},
         .learner = member.islearner()});
  }
  std::ranges::sort(state->members, {}, &catalog::Member::id);
  if (!std::ranges::binary_search(state->members, state->member_id, {}, &catalog::Member::id)) {
    state->members.clear();
  }
  return absl::OkStatus();
}

absl::StatusOr<etcdserverpb::RangeResponse> ReadLinearizably(client::Client& client,
                                                             base::Duration timeout) {
  // One key that cannot be there: only the header is wanted.
  etcdserverpb::RangeRequest request;
  request.set_key(std::string(1, '\0'));
  request.set_count_only(true);
  return client.Call(client::kRange, request,
                     {.timeout = timeout, .require_leader = true, .fail_fast = true});
}

absl::Status ReadWithQuorum(client::Client& client, base::Duration timeout, MemberState* state) {
  if (state->is_learner) return absl::UnavailableError("it is a learner");
  const auto read = ReadLinearizably(client, timeout);
  // Its list and its raft index are the quorum's only after the read. A survivor has a list too.
  const absl::Status listed = ReadMemberList(client, timeout, state);
  RETURN_IF_ERROR(read.status());
  RETURN_IF_ERROR(listed);
  RETURN_IF_ERROR(ReadStatus(client, timeout, state));
  state->revision = read->header().revision();
  // A proxy that spreads the calls over the members gives no evidence either.
  if (read->header().member_id() != state->member_id) state->members.clear();
  return absl::OkStatus();
}

// Looks among the first keys: as they are, and at the first revision in case all have changed
// since.
bool ShareRows(client::Client& one, client::Client& other, base::Duration timeout) {
  etcdserverpb::RangeRequest request;
  request.set_key(std::string(1, '\0'));
  request.set_range_end(std::string(1, '\0'));
  request.set_limit(kSampledKeys);
  request.set_serializable(true);
  for (const int64_t revision : {0, 2}) {
    request.set_revision(revision);
    std::set<std::string> rows;
    for (client::Client* member : {&one, &other}) {
      const auto page =
          member->Call(client::kRange, request, {.timeout = timeout, .fail_fast = true});
      if (!page.ok()) break;
      for (const mvccpb::KeyValue& kv : page->kvs()) {
        if (!rows.insert(kv.SerializeAsString()).second) return true;
      }
    }
  }
  return false;
}

// Shortens gRPC's text for a closed port. A server that rejects a client certificate only hangs up,
// so the error has to name it.
absl::Status ExplainFailure(const absl::Status& status, const client::TlsOptions& tls) {
  constexpr char kRefused[] = "Connection refused";
  const std::string_view text = base::Message(status);
  if (!absl::IsUnavailable(status) || text.starts_with("etcdserver:")) return status;
  if (text.find(kRefused) != std::string_view::npos) return absl::UnavailableError(kRefused);
  if (tls.cert_file.empty()) return status;
  return base::MakeStatus(status.code(),
                          "{} (if the member is up, check the client certificate {} and the CA {})",
                          text, tls.cert_file, tls.ca_file.empty() ? "of the system" : tls.ca_file);
}

}  // namespace

MemberState Probe(client::Client& client, base::Duration timeout) {
  MemberState state;
  state.status = ReadStatus(client, timeout, &state);
  state.quorum = state.status.ok() ? ReadWithQuorum(client, timeout, &state) : state.status;
  return state;
}

absl::StatusOr<int64_t> QuorumRevision(client::Client& member, base::Duration timeout) {
  ASSIGN_OR_RETURN(const auto answer, ReadLinearizably(member, timeout));
  return answer.header().revision();
}

absl::StatusOr<std::unique_ptr<Cluster>> Cluster::Open(client::Options options,
                                                       PasswordSource read_password,
                                                       Network& network) {
  std::unique_ptr<Cluster> cluster(new Cluster(options, std::move(read_password), network));
  if (options.user.empty() || options.endpoints.size() < 2) {
    ASSIGN_OR_RETURN(cluster->any_, network.Connect(std::move(options)));
    return cluster;
  }
  // Only a voter that reaches a quorum gives out a token.
  absl::Status first_failure;
  for (const std::string& endpoint : options.endpoints) {
    auto client = cluster->Only(endpoint);
    if (client.ok()) {
      cluster->any_ = *std::move(client);
      return cluster;
    }
    if (absl::IsInvalidArgument(client.status())) return client.status();  // a wrong password
    first_failure.Update(base::Annotate(client.status(), endpoint));
  }
  return first_failure;
}

absl::StatusOr<std::unique_ptr<client::Client>> Cluster::Only(const std::string& endpoint,
                                                              uint32_t read_ahead_bytes) {
  client::Options options = options_;
  options.read_ahead_bytes = read_ahead_bytes;
  options.endpoints = {endpoint};
  return Connect(std::move(options));
}

absl::StatusOr<std::unique_ptr<client::Client>> Cluster::Connect(client::Options options) {
  {
    const base::MutexLock lock(mutex_);
    options.password = password_;
  }
  auto client = network_.Connect(options);
  const bool rejected =
      base::Message(client.status()).starts_with("etcdserver: authentication failed");
  if (!rejected || !read_password_) return client;

  ASSIGN_OR_RETURN(const std::string renewed, read_password_());
  if (renewed == options.password) return client;
  {
    const base::MutexLock lock(mutex_);
    options.password = password_ = renewed;
  }
  return network_.Connect(std::move(options));
}

absl::StatusOr<std::shared_ptr<client::Client>> Cluster::ClientOf(const std::string& endpoint,
                                                                  base::Duration timeout) {
  {
    const base::MutexLock lock(mutex_);
    if (const auto known = clients_.find(endpoint); known != clients_.end()) return known->second;
  }
  client::Options options = options_;
  options.endpoints = {endpoint};
  options.dial_timeout = timeout;
  ASSIGN_OR_RETURN(std::shared_ptr<client::Client> client, Connect(std::move(options)));
  const base::MutexLock lock(mutex_);
  clients_[endpoint] = client;
  return client;
}

MemberState Cluster::Ask(const std::string& endpoint, base::Duration timeout, bool read) {
  const auto client = ClientOf(endpoint, timeout);
  MemberState state{.status = client.status()};
  if (client.ok() && read) state = Probe(**client, timeout);
  if (client.ok() && !read) state.status = ReadStatus(**client, timeout, &state);
  state.endpoint = endpoint;
  if (!state.status.ok()) {
    state.status = state.quorum = ExplainFailure(state.status, options_.tls);
  } else {
    // Without a quorum the client is kept: its token could not be replaced.
    if (state.quorum.ok() || IsUnreachable(state.quorum)) return state;
  }
  const base::MutexLock lock(mutex_);
  clients_.erase(endpoint);
  return state;
}

std::vector<MemberState> Cluster::AskAll(const std::vector<std::string>& urls,
                                         base::Duration timeout, bool read) {
  std::vector<MemberState> states(urls.size());
  network_.CallAll(states.size(), [&](size_t i) {
    states[i] = Ask(urls[i], timeout, read);
    states[i].configured = i < endpoints().size();
  });
  return states;
}

std::vector<MemberState> Cluster::Survey(base::Duration timeout) {
  return AskAll(endpoints(), timeout, /*read=*/false);
}

void Cluster::Expect(ExpectedHistory expected) {
  const base::MutexLock lock(mutex_);
  expected_ = std::move(expected);
}

std::vector<std::string> Cluster::PassedOver() {
  const base::MutexLock lock(mutex_);
  return passed_over_;
}

// Two endpoints with one member id may be two addresses of a member, or two copies of it.
void Cluster::RereadNamesakes(base::Duration timeout, std::vector<MemberState>* members) {
  for (MemberState& member : *members) {
    const auto is_ahead = [&](const MemberState& other) {
      return other.quorum.ok() && other.member_id == member.member_id &&
             other.revision > member.revision;
    };
    if (!member.quorum.ok() || std::ranges::none_of(*members, is_ahead)) continue;
    const auto client = ClientOf(member.endpoint, timeout);
    const auto again = client.ok() ? QuorumRevision(**client, timeout) : client.status();
    member.quorum = again.status();
    member.later_revision = again.value_or(0);
  }
}

void Cluster::CompareLoneMembers(base::Duration timeout, std::vector<MemberState>* members) {
  for (MemberState& lone : *members) {
    if (!lone.quorum.ok() || VoterCount(lone.members) != 1) continue;
    const auto larger = std::ranges::find_if(*members, [&](const MemberState& other) {
      return other.quorum.ok() && other.cluster_id == lone.cluster_id &&
             VoterCount(other.members) > 1;
    });
    if (larger == members->end()) continue;
    const auto one = ClientOf(lone.endpoint, timeout);
    const auto other = ClientOf(larger->endpoint, timeout);
    lone.shares_rows = one.ok() && other.ok() && ShareRows(**one, **other, timeout);
  }
}

ClusterView Cluster::AskMembership(const HistoryMark& known, base::Duration round,
                                   base::Duration timeout) {
  std::vector<MemberState> members = AskAll(endpoints(), round, /*read=*/true);
  const bool in_doubt = IsInDoubt(known, members);
  if (in_doubt || NeedsStandIn(known, members)) {
    // Everybody who could contradict it gets the whole time to do so.
    std::vector<std::string> urls = UrlsOfOtherVoters(known, members, UsesTls(options_));
    const bool hurried =
        in_doubt && round < timeout && std::ranges::any_of(members, [](const MemberState& m) {
          return absl::IsDeadlineExceeded(m.quorum);
        });
    if (hurried || !urls.empty()) {
      urls.insert(urls.begin(), endpoints().begin(), endpoints().end());
      members = AskAll(urls, in_doubt ? timeout : round, /*read=*/true);
    }
  }
  RereadNamesakes(timeout, &members);
  CompareLoneMembers(timeout, &members);
  return Identify(known, std::move(members));
}

HistoryMark Cluster::WithAliases(HistoryMark known) {
  const base::MutexLock lock(mutex_);
  for (const auto& [endpoint, id] : member_at_) {
    const auto member = std::ranges::find(known.members, id, &catalog::Member::id);
    if (member != known.members.end()) member->client_urls.push_back(endpoint);
  }
  return known;
}

ClusterView Cluster::View(base::Duration timeout) {
  const base::Duration began = network_.Monotonic();
  bool once = false;
  ExpectedHistory expected;
  {
    const base::MutexLock lock(mutex_);
    expected = expected_;
    once = quorum_missed_at_.has_value() && began - *quorum_missed_at_ < kQuorumMissedFor;
  }
  base::Duration round = once || endpoints().size() == 1 ? timeout : std::min(timeout, kFirstRound);
  while (true) {
    ClusterView view = AskMembership(WithAliases(expected.accepted), round, timeout);
    if (IsSuccessorInDoubt(expected, view.members))
      view = AskMembership(expected.followed, round, timeout);
    const std::vector<MemberState>& members = view.members;
    const auto found = std::find_if(members.begin(), members.end(),
                                    [](const MemberState& m) { return m.quorum.ok(); });
    const bool may_change = std::any_of(members.begin(), members.end(), [](const MemberState& m) {
      return IsUnreachable(m.quorum);
    });
    if (found == members.end() && may_change && !once && network_.Monotonic() - began < timeout) {
      network_.Sleep(kBetweenRounds);
      round = std::min(timeout, 2 * round);
      continue;
    }

    const bool missed = std::holds_alternative<Survivors>(view.state);
    const base::MutexLock lock(mutex_);
    quorum_endpoint_ = found == members.end() ? "" : found->endpoint;
    quorum_missed_at_ = missed ? std::optional(network_.Monotonic()) : std::nullopt;
    passed_over_.clear();
    for (const MemberState& member : members) {
      if (member.configured && member.status.ok()) member_at_[member.endpoint] = member.member_id;
      if (member.quorum.ok()) continue;
      passed_over_.push_back(fmt::format("{}: {}", member.endpoint, base::Message(member.quorum)));
    }
    return view;
  }
}

absl::StatusOr<HistoryMark> Cluster::Now(base::Duration timeout) {
  return HistoryOf(SurveyQuorum(timeout));
}

std::string Cluster::QuorumBeside(const HistoryMark& survivor, base::Duration timeout) {
  std::vector<std::string> urls = UrlsOfOtherVoters(survivor, {}, UsesTls(options_));
  std::erase_if(urls, [&](const auto& url) { return std::ranges::count(endpoints(), url) > 0; });
  for (const MemberState& voter : AskAll(urls, timeout, /*read=*/true)) {
    // Wiped members have the cluster's id and may have a quorum too.
    if (voter.quorum.ok() && WhyAnotherHistory(survivor, MarkOf(voter)).empty() &&
        HasMajorityOf(survivor.members, voter.members)) {
      return voter.endpoint;
    }
  }
  return "";
}

absl::StatusOr<uint64_t> Cluster::Rights(base::Duration timeout) {
  std::string endpoint;
  {
    const base::MutexLock lock(mutex_);
    endpoint = quorum_endpoint_;
  }
  if (endpoint.empty()) return absl::UnavailableError("the cluster has no quorum");
  ASSIGN_OR_RETURN(const auto client, ClientOf(endpoint, timeout));
  return AskRights(*client, timeout);
}

absl::StatusOr<uint64_t> AskRights(client::Client& member, base::Duration timeout) {
  ASSIGN_OR_RETURN(const auto answer,
                   member.Call(client::kAuthStatus, {},
                               {.timeout = timeout, .require_leader = true, .fail_fast = true}));
  return RightsOf(answer.authrevision(), answer.enabled());
}

std::vector<KnownState> Cluster::StatesOfVoters(const HistoryMark& known, uint64_t except,
                                                int64_t revision, base::Duration timeout) {
  std::vector<std::string> urls = UrlsOfOtherVoters(known, {}, UsesTls(options_));
  urls.insert(urls.begin(), endpoints().begin(), endpoints().end());
  std::vector<KnownState> states;
  for (const MemberState& voter : AskAll(urls, timeout, /*read=*/true)) {
    if (!voter.quorum.ok() || voter.cluster_id != known.cluster_id || voter.member_id == except ||
        !HasMajorityOf(known.members, voter.members) ||
        std::ranges::count(states, voter.member_id, &KnownState::member_id) > 0) {
      continue;
    }
    const auto client = ClientOf(voter.endpoint, timeout);
    const auto digest = client.ok() ? ReadState(**client, revision) : client.status();
    if (digest.ok()) states.push_back({revision, *digest, voter.member_id});
  }
  return states;
}

}  // namespace capture
