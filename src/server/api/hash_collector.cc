#include "api/hash_collector.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <memory>
#include <utility>

#include "base/bytes.h"
#include "base/status.h"
#include "base/urls.h"
#include "member/db_damage.h"
#include "member/errors.h"
#include "member/join.h"
#include "member/peer_responses.h"

namespace api {
namespace {

// A peer may need this many times as long for a hash as this member.
constexpr int kPeerHashSlowness = 10;
constexpr size_t kHashResponseBytesMax = 4096;

peer::Question HashRequest(uint64_t cluster_id, int64_t revision) {
  return {.path = "/members/hashkv",
          .headers = {{"Content-Type", "application/json"},
                      {"X-Etcd-Cluster-ID", base::IdToHex(cluster_id)}},
          .body = fmt::format(R"({{"revision":{}}})", revision)};
}

bool IsConnected(const member::Member& member, uint64_t id) {
  return std::ranges::any_of(member.peers(), [id](const peer::PeerFacts& facts) {
    return facts.id == id && facts.active;
  });
}

// Whether the peer has applied the entry that publishes its client URLs.
std::future<bool> AskIfPublished(member::Member& member, const cluster::Member& peer) {
  std::promise<bool> promise;
  std::future<bool> published = promise.get_future();
  auto done = [id = peer.id,
               set = std::move(promise)](const absl::StatusOr<peer::Answer>& response) mutable {
    const auto listed = response.ok() ? member::DecodeRemoteCluster(*response) : response.status();
    set.set_value(listed.ok() && member::HasServed(listed->members, id));
  };
  member.peer_client().Call(peer, {.path = "/members"}, member.request_timeout(), std::move(done));
  return published;
}

}  // namespace

int64_t RevisionToAsk(int64_t hash_revision, int64_t compact_revision) {
  // Asked for the compact revision by number, a peer returns its hash from before the compaction.
  return hash_revision == compact_revision ? 0 : hash_revision;
}

void ExaminePeerBehind(member::Member& member, const PeerHash& current, int64_t* last_revision,
                       PeerHash* peer) {
  if (!current.hash.ok()) return;
  const mvcc::HashKv& theirs = *current.hash;
  peer->stalled = std::exchange(*last_revision, theirs.current_revision) == theirs.current_revision;
  peer->standing = current.standing;
  peer->awaits_db = member.trust().IsAwaitedBy(peer->id);
  // It may wait for a snapshot, which no member sends until this evidence has broken their tie.
  const absl::StatusOr<mvcc::HashKv> own = member.store().HashByRevision(theirs.hash_revision);
  peer->differs_earlier = own.ok() && own->has_keys && own->hash_revision == theirs.hash_revision &&
                          own->compact_revision == theirs.compact_revision &&
                          own->hash != theirs.hash;
}

absl::StatusOr<mvcc::HashKv> AskPeerHash(const std::vector<std::string>& urls, uint64_t cluster_id,
                                         int64_t revision, const net::HttpClientOptions& client,
                                         base::Duration timeout, const net::Interrupt& interrupt) {
  const peer::Question question = HashRequest(cluster_id, revision);
  const net::HttpRequest request{
      .target = question.path, .headers = question.headers, .body = question.body};
  absl::Status failure = absl::UnavailableError("the member has no peer URL");
  for (const std::string& text : urls) {
    ASSIGN_OR_RETURN(const base::Url url, base::ParseUrl(text));
    const auto response =
        net::FetchOnce(url, request, client, timeout, kHashResponseBytesMax, interrupt);
    if (response.ok()) return ParsePeerHash(response->head.status, response->body, revision);
    failure = response.status();
  }
  return failure;
}

// The member ends each of its calls after the request timeout.
template <typename Result>
Result HashCollector::Await(std::future<Result> result, Result if_stopped) {
  while (result.wait_for(kHashRetryPause) != std::future_status::ready) {
    if (stop_.is_set()) return if_stopped;
  }
  return result.get();
}

absl::StatusOr<mvcc::HashKv> HashCollector::HashStore() {
  // See mvcc::HashKv::has_keys.
  while (true) {
    const mvcc::StoreStats stats = member_.store().stats();
    if (stats.live_keys > 0 || stats.compactions_running == 0) break;
    if (stop_.WaitFor(kHashRetryPause)) return member::StoppedError();
  }
  absl::StatusOr<mvcc::HashKv> hash = member_.store().HashByRevision(0);
  RETURN_IF_ERROR(member::WithDbAdvice(hash.status()));
  return hash;
}

HashRound HashCollector::AskPeers(const mvcc::HashKv& local, bool with_read) {
  const int64_t revision = RevisionToAsk(local.hash_revision, local.compact_revision);
  const auto view = member_.membership();
  HashRound round{.local_id = member_.id(),
                  .local = local,
                  .local_is_learner = member_.is_learner(),
                  .local_copy_of = member_.trust().standing().copy_of};
  std::vector<PendingHash> calls;
  for (const auto& [id, peer] : view->members) {
    if (id == member_.id()) continue;
    calls.push_back(AskPeer(peer, revision));
    round.peers.push_back({.id = id,
                           .hash = absl::UnavailableError("it is not connected"),
                           .is_learner = peer.is_learner});
  }
  for (size_t i = 0; i < calls.size(); ++i) {
    if (IsConnected(member_, round.peers[i].id))
      round.peers[i] = Await(std::move(calls[i]), PeerHash());
  }
  // A silent peer would hold up a start for the request timeout.
  const bool has_majority = DecideAtStart(round, /*out_of_time=*/true) == StartDecision::kServe;
  for (size_t i = 0; i < calls.size(); ++i) {
    if (calls[i].valid() &&
        (!has_majority || calls[i].wait_for(kHashRetryPause) == std::future_status::ready))
      round.peers[i] = Await(std::move(calls[i]), PeerHash());
  }
  if (with_read && ReadLinearizably().ok()) {
    round.after_read = HashRound::Revisions{.current = member_.store().current_revision(),
                                            .compact = member_.store().compact_revision()};
  }
  return round;
}

HashCollector::PendingHash HashCollector::AskPeer(const cluster::Member& peer, int64_t revision) {
  std::promise<PeerHash> promise;
  PendingHash hash = promise.get_future();
  auto done = [revision,
               result =
                   PeerHash{.id = peer.id, .hash = mvcc::HashKv(), .is_learner = peer.is_learner},
               set = std::move(promise)](const absl::StatusOr<peer::Answer>& response) mutable {
    if (response.ok()) {
      result.hash = ParsePeerHash(response->status, response->body, revision);
      result.standing = ParsePeerStanding(response->body);
    } else {
      result.hash = response.status();
    }
    set.set_value(std::move(result));
  };
  member_.peer_client().Call(peer, HashRequest(member_.cluster_id(), revision),
                             member_.request_timeout() + kPeerHashSlowness * own_hash_took_,
                             std::move(done));
  return hash;
}

void HashCollector::ExaminePeersBehind(HashRound* round, std::map<uint64_t, int64_t>* revisions) {
  const auto view = member_.membership();
  for (PeerHash& peer : round->peers) {
    const cluster::Member* const member = view->Find(peer.id);
    if (member == nullptr || Compare(*round, peer) != PeerAgreement::kBehind) continue;
    // Only a successful response has the peer's revision.
    ExaminePeerBehind(member_, Await(AskPeer(*member, 0), PeerHash()), &(*revisions)[peer.id],
                      &peer);
  }
}

absl::Status HashCollector::ReadLinearizably() {
  const auto promise = std::make_shared<std::promise<absl::Status>>();
  std::future<absl::Status> result = promise->get_future();
  member_.Read([promise](const absl::Status& status) { promise->set_value(status); });
  return Await(std::move(result), member::StoppedError());
}

HashRound HashCollector::AwaitMajority(HashRound round) {
  // A peer that is only a little behind may still complete a majority and so name the member.
  const base::Duration deadline = clock_.Monotonic() + member_.request_timeout();
  std::vector<uint64_t> corrupt = CorruptMembers(round);
  while (corrupt == std::vector{kUnidentifiedMember} &&
         CountPeers(round, PeerAgreement::kBehind) > 0 && clock_.Monotonic() < deadline &&
         !stop_.WaitFor(kHashRetryPause)) {
    HashRound again = AskPeers(round.local, /*with_read=*/round.after_read.has_value());
    if (CorruptMembers(again).empty()) break;  // the difference was seen all the same
    round = std::move(again);
    corrupt = CorruptMembers(round);
  }
  return round;
}

absl::StatusOr<mvcc::HashKv> HashCollector::AskStartedPeer(const cluster::Member& peer,
                                                           int64_t revision) {
  if (!IsConnected(member_, peer.id) || !Await(AskIfPublished(member_, peer), false))
    return absl::UnavailableError("it has not started");
  return Await(AskPeer(peer, revision), PeerHash()).hash;
}

}  // namespace api
