#include "engine/fleet.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <thread>
#include <utility>

#include "base/status.h"
#include "base/urls.h"
#include "capture/cluster.h"
#include "capture/quorum.h"
#include "cluster/alarm_text.h"
#include "engine/scripts.h"
#include "proto/rpc.pb.h"

namespace engine {
namespace {

constexpr client::CallOptions kMemberCall{.timeout = std::chrono::seconds(15), .fail_fast = true};
constexpr client::CallOptions kQuorumRead{
    .timeout = std::chrono::seconds(5), .require_leader = true, .fail_fast = true};
constexpr client::CallOptions kHashCall{.timeout = std::chrono::minutes(5), .fail_fast = true};
// Only a call that waits for a connection is told why the handshakes fail.
constexpr base::Duration kHandshakesTime = std::chrono::seconds(4);
constexpr int kLoginSpread = 3;    // how much longer than the quickest one a login may take
constexpr int kCompareRounds = 3;  // a compaction may come between two members' hashes
constexpr base::Duration kAwaitEvery = std::chrono::milliseconds(700);
constexpr int kReadRounds = 4;  // a manifest names a configuration, which names keys

// Empty unless a handshake has failed.
std::string HandshakeFault(const absl::Status& failure) {
  const std::string text(base::Message(failure));
  const size_t cause = std::min(text.find("tls: "), text.find("x509: "));
  return cause == std::string::npos ? "" : text.substr(cause);
}

// A login takes a quorum, so one that times out says nothing against the credentials.
std::string WhyLoginIsRefused(const absl::Status& failure) {
  return capture::IsUnreachable(failure) ? HandshakeFault(failure)
                                         : std::string(base::Message(failure));
}

}  // namespace

absl::StatusOr<Response> MemberClient::Query() const {
  // The first call may include a login.
  RETURN_IF_ERROR(
      client_
          ->Call(client::kStatus, {}, {.timeout = kMemberCall.timeout + login_, .fail_fast = true})
          .status());
  const capture::MemberState state = capture::Probe(*client_, kQuorumRead.timeout);
  RETURN_IF_ERROR(state.status);
  if (!state.is_learner && state.members.empty())
    return absl::UnavailableError("it lists no members");
  // Rights and alarms are checked once the quorum has confirmed the read.
  Response response{.cluster_id = state.cluster_id,
                    .member_id = state.member_id,
                    .revision = state.revision,
                    .raft_index = state.raft_index,
                    .quorum = state.quorum.ok() || absl::IsPermissionDenied(state.quorum) ||
                              absl::IsInvalidArgument(state.quorum),
                    .learner = state.is_learner,
                    .leader = state.leader,
                    .version = state.version,
                    .storage_version = state.storage_version,
                    .corrupt = state.accused,
                    .alarm = state.alarm,
                    .members = state.members};

  // The user may lack the right to these two, which only add detail.
  etcdserverpb::RangeRequest range;
  range.set_serializable(true);
  range.set_keys_only(true);
  range.set_key("/registry/minions/");
  range.set_range_end("/registry/minions0");
  if (const auto nodes = client_->Call(client::kRange, range, kMemberCall); nodes.ok()) {
    for (const auto& node : nodes->kvs()) response.nodes.push_back(base::BaseName(node.key()));
  }
  if (!response.quorum) return response;
  range.set_key(std::string(1, '\0'));
  range.set_range_end(range.key());
  range.set_count_only(true);
  if (const auto all = client_->Call(client::kRange, range, kMemberCall); all.ok())
    response.keys = static_cast<uint64_t>(all->count());
  return response;
}

absl::StatusOr<int64_t> MemberClient::Revision() const {
  etcdserverpb::RangeRequest any;
  any.set_key("health");
  ASSIGN_OR_RETURN(const auto read, client_->Call(client::kRange, any, kQuorumRead));
  return read.header().revision();
}

absl::StatusOr<Digest> MemberClient::DigestAt(int64_t newest, int64_t usual) const {
  ASSIGN_OR_RETURN(const int64_t own, Revision());
  const int64_t revision = own >= newest ? newest : std::min(own, usual);
  etcdserverpb::HashKVRequest request;
  request.set_revision(revision);
  auto hashed = client_->Call(client::kHashKV, request, kHashCall);
  // etcd 3.5 hashes the revision of its last compaction only as "the newest".
  if (absl::IsOutOfRange(hashed.status()) && own == revision) {
    auto now = client_->Call(client::kHashKV, etcdserverpb::HashKVRequest(), kHashCall);
    if (now.ok() && now->header().revision() == revision) hashed = std::move(now);
  }
  RETURN_IF_ERROR(hashed.status());
  ASSIGN_OR_RETURN(const auto status,
                   client_->Call(client::kStatus, etcdserverpb::StatusRequest(), kMemberCall));
  return Digest{.revision = revision,
                .compact_revision = std::max(int64_t{0}, hashed->compact_revision()),
                .hash = hashed->hash(),
                .disputed = std::ranges::count(status.errors(), cluster::kDisputedError) > 0};
}

std::string MemberClient::WhyShutOut(const absl::Status& failure) const {
  if (absl::IsUnauthenticated(failure) || absl::IsPermissionDenied(failure) ||
      absl::IsInvalidArgument(failure)) {
    return std::string(base::Message(failure));
  }
  const auto again = client_->Call(client::kStatus, etcdserverpb::StatusRequest(),
                                   {.timeout = kHandshakesTime + login_});
  return HandshakeFault(again.status());
}

capture::MemberState AsMemberState(const std::string& destination, const Response& one) {
  return {.endpoint = destination,
          .cluster_id = one.cluster_id,
          .member_id = one.member_id,
          .revision = one.revision,
          .raft_index = one.raft_index,
          .is_learner = one.learner,
          .members = one.members,
          .quorum = one.quorum ? absl::OkStatus() : absl::UnavailableError("no quorum")};
}

void CompareData(const std::vector<std::pair<const MemberClient*, Response*>>& serving,
                 size_t voters) {
  if (serving.size() < 2) return;
  for (int round = 0; round < kCompareRounds; ++round) {
    std::vector<int64_t> revisions;
    revisions.reserve(serving.size());
    for (const auto& [client, response] : serving) {
      revisions.push_back(round == 0 ? response->revision
                                     : client->Revision().value_or(response->revision));
    }
    // If the newest is a wrong member's, the others are compared at the median.
    std::ranges::sort(revisions);
    std::vector<std::optional<Digest>> digests(serving.size());
    const std::vector<absl::Status> hashed = InParallel(serving.size(), [&](size_t i) {
      ASSIGN_OR_RETURN(digests[i], serving[i].first->DigestAt(
                                       revisions.back(), revisions[(revisions.size() - 1) / 2]));
      return absl::OkStatus();
    });
    const std::vector<Agreement> agreements = CompareDigests(digests, voters);
    for (size_t i = 0; i < serving.size(); ++i) {
      serving[i].second->agreement = agreements[i];
      serving[i].second->hashed = hashed[i];
    }
    if (std::ranges::count(agreements, Agreement::kUnknown) == 0 ||
        std::ranges::any_of(hashed, absl::IsDeadlineExceeded))
      return;
  }
}

absl::StatusOr<MemberClient> Fleet::Connect(const std::string& destination, const Setup& setup,
                                            const FileSet& host_files) const {
  const std::vector<std::string>& urls = setup.member.client_urls;
  ASSIGN_OR_RETURN(const base::Url url,
                   base::ParseUrl(urls.empty() ? "http://127.0.0.1:2379" : urls.front()));
  ASSIGN_OR_RETURN(auto tunnel, Tunnel::Open(remote(destination), url.host, url.port));
  const base::Duration login = kLoginSpread * remote(destination).login_time();
  client::Options options{.endpoints = {url.scheme + "://" + tunnel->address()},
                          .user = options_.user,
                          .password = options_.password,
                          .dial_timeout = kMemberCall.timeout + login};
  if (url.tls()) {
    const config::Tls& given = options_.tls;
    options.tls = {.cert_file = given.cert_file,
                   .key_file = given.key_file,
                   .ca_file = given.ca_file,
                   .server_name = url.host};
    for (const auto& [from, to] : {std::pair(&setup.tls.ca_file, &options.tls.ca_file),
                                   std::pair(&setup.tls.cert_file, &options.tls.cert_file),
                                   std::pair(&setup.tls.key_file, &options.tls.key_file)}) {
      const std::string pem = ContentOf(host_files, *from);
      if (pem.empty() || (!to->empty() && base::Exists(files_, *to))) continue;
      static std::atomic<uint64_t> number = 0;
      *to = base::JoinPath(options_.scratch_dir, fmt::format("{}.pem", ++number));
      RETURN_IF_ERROR(base::WriteFileAtomically(files_, *to, pem, 0600));
    }
  }
  ASSIGN_OR_RETURN(auto opened, client::Client::Open(std::move(options)));
  return MemberClient(std::move(tunnel), std::move(opened), login);
}

absl::Status Fleet::Add(const std::string& destination) {
  // ssh would take it for an option.
  if (destination.empty() || destination.starts_with('-'))
    return absl::InvalidArgumentError("this is no ssh destination");
  if (!remotes_.contains(destination))
    remotes_[destination] = std::make_unique<Remote>(options_.ssh, destination);
  return absl::OkStatus();
}

absl::Status Fleet::Lock(const std::string& destination) {
  RETURN_IF_ERROR(Add(destination));
  if (options_.holder.empty()) return absl::OkStatus();
  const auto [tried, is_new] = locks_.try_emplace(destination);
  if (is_new) tried->second = remotes_.at(destination)->Lock(options_.run_id, options_.holder);
  return tried->second;
}

absl::Status Fleet::ReadFiles(const std::string& destination, Reading reading, Host* host) const {
  for (int round = 1;; ++round) {
    const std::string script = ReadHostScript(reading.paths, reading.facts);
    ASSIGN_OR_RETURN(const std::string facts,
                     remote(destination)
                         .Run(CheckClockScript(clock_.Wall()) + kRunInput,
                              {.input = script, .timeout = reading.timeout}));
    *host = {};
    RETURN_IF_ERROR(ParseFacts(facts, host));
    std::set<std::string> named = NeededPaths(host->files);
    if (reading.named) named.merge(reading.named(host->files));
    std::erase_if(named, [&](const std::string& path) { return host->files.contains(path); });
    reading.paths.merge(named);
    if (round == kReadRounds || ReadHostScript(reading.paths, reading.facts) == script)
      return absl::OkStatus();
  }
}

absl::Status Fleet::ReadMember(const std::string& destination, const Setup& setup,
                               const FileSet& files, Host* host,
                               std::optional<MemberClient>* responding) const {
  ASSIGN_OR_RETURN(const std::string state, remote(destination).Run(ReadMemberScript(setup)));
  RETURN_IF_ERROR(ParseFacts(state, host));
  if (!host->running) return absl::OkStatus();

  // That it does not respond is the observation.
  auto member = Connect(destination, setup, files);
  const auto response = member.ok() ? member->Query() : member.status();
  if (!response.ok()) {
    host->shut_out =
        member.ok() ? member->WhyShutOut(response.status()) : WhyLoginIsRefused(member.status());
    return absl::OkStatus();
  }
  host->response = *response;
  responding->emplace(*std::move(member));
  return absl::OkStatus();
}

absl::Status Fleet::Await(absl::FunctionRef<absl::Status()> attempt) const {
  const base::Duration end = clock_.Monotonic() + options_.timeout;
  while (true) {
    absl::Status status = attempt();
    if (status.ok() || absl::IsAlreadyExists(status) || clock_.Monotonic() >= end) return status;
    std::this_thread::sleep_for(kAwaitEvery);
  }
}

std::vector<absl::Status> InParallel(size_t count,
                                     const std::function<absl::Status(size_t)>& work) {
  std::vector<absl::Status> results(count);
  std::vector<std::thread> threads;
  for (size_t i = 0; i < count; ++i) threads.emplace_back([&, i] { results[i] = work(i); });
  for (std::thread& thread : threads) thread.join();
  return results;
}

}  // namespace engine
