// Gets this member's HashKV and its peers', for hash_comparison.h to judge.
#pragma once

#include <chrono>
#include <cstdint>
#include <future>
#include <map>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "api/hash_comparison.h"
#include "base/clock.h"
#include "member/member.h"
#include "mvcc/store.h"
#include "net/http_client.h"

namespace api {

inline constexpr base::Duration kHashRetryPause = std::chrono::milliseconds(250);

// The revision at which a peer's hash is comparable with one that has these revisions.
int64_t RevisionToAsk(int64_t hash_revision, int64_t compact_revision);

// Fills in what PeerHash says of a peer that is behind. `current` is its hash at its own revision.
// `last_revision` is that revision at the last call, and is updated.
void ExaminePeerBehind(member::Member& member, const PeerHash& current, int64_t* last_revision,
                       PeerHash* peer);

// The hash of the peer at the first of `urls` that responds; see ParsePeerHash. Blocks: for a
// repair, before there is a member.
absl::StatusOr<mvcc::HashKv> AskPeerHash(const std::vector<std::string>& urls, uint64_t cluster_id,
                                         int64_t revision, const net::HttpClientOptions& client,
                                         base::Duration timeout, const net::Interrupt& interrupt);

// For one thread. Each call blocks, but waits for no peer once `stop` is set.
class HashCollector {
 public:
  HashCollector(member::Member& member, const net::Interrupt& stop)
      : member_(member), stop_(stop) {}

  absl::StatusOr<mvcc::HashKv> HashStore();
  // `with_read`: also fills HashRound::after_read, if a linearizable read succeeds.
  HashRound AskPeers(const mvcc::HashKv& local, bool with_read);
  // Unavailable until the peer is connected, and has applied an entry of this cluster.
  absl::StatusOr<mvcc::HashKv> AskStartedPeer(const cluster::Member& peer, int64_t revision);
  // See ExaminePeerBehind. `revisions` are by id.
  void ExaminePeersBehind(HashRound* round, std::map<uint64_t, int64_t>* revisions);
  // Repeats a round without a majority while peers catch up.
  HashRound AwaitMajority(HashRound round);
  // Peers get a multiple of this, on top of the request timeout.
  void set_own_hash_took(base::Duration took) { own_hash_took_ = took; }

 private:
  using PendingHash = std::future<PeerHash>;

  PendingHash AskPeer(const cluster::Member& peer, int64_t revision);
  template <typename Result>
  Result Await(std::future<Result> result, Result if_stopped);
  absl::Status ReadLinearizably();

  member::Member& member_;
  const net::Interrupt& stop_;
  const base::Clock& clock_ = base::SystemClock();
  base::Duration own_hash_took_{};
};

}  // namespace api
