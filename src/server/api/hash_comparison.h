// What the hashes that members report say about who is corrupt. Pure functions, thread-safe.
//
// Two hashes are comparable when they were taken at the same revision and compact revision. Where
// members differ, those outside of a majority of all voters are corrupt. A db and its unconfirmed
// copies have one vote together.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <set>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "member/db_trust.h"
#include "mvcc/store.h"

namespace api {

struct PeerHash {
  uint64_t id = 0;
  // mvcc::FutureRevisionError, mvcc::CompactedError, or why there was no usable response.
  absl::StatusOr<mvcc::HashKv> hash;
  bool is_learner = false;
  // It is behind, and its revision has not changed for a request timeout.
  bool stalled = false;
  member::DbStanding standing = {};
  // It is behind, and needs this member's db to catch up.
  bool awaits_db = false;
  // It is behind, and has another hash than this member had at its revision.
  bool differs_earlier = false;
};

struct HashRound {
  uint64_t local_id = 0;
  mvcc::HashKv local;
  std::vector<PeerHash> peers;  // all other members
  bool local_is_learner = false;
  uint64_t local_copy_of = 0;  // see member::DbStanding

  // This member's state after a linearizable read that began after the peers had responded. No
  // healthy peer can have been ahead of it.
  struct Revisions {
    int64_t current = 0;
    int64_t compact = 0;
  };
  std::optional<Revisions> after_read;

  // Whether a hash of a store without keys (see mvcc::HashKv) counts as different all the same.
  bool compare_without_keys = false;
};

enum class PeerAgreement {
  kSame,
  kDifferent,      // another hash, or ahead of HashRound::after_read
  kBehind,         // it has not reached the local revision or compact revision
  kNotComparable,  // it has moved on, or the store has no keys
  kNoResponse,
};
PeerAgreement Compare(const HashRound& round, const PeerHash& peer);
size_t CountPeers(const HashRound& round, PeerAgreement agreement);

// In an alarm: members differ, and no majority tells which are corrupt.
inline constexpr uint64_t kUnidentifiedMember = 0;

// The members to raise CORRUPT for: none, some ids, or kUnidentifiedMember alone.
std::vector<uint64_t> CorruptMembers(const HashRound& round);

// What a member's comparisons have left open.
struct Dispute {
  std::set<uint64_t> peers;  // that differed when they were last compared
  bool own = false;          // and no majority has had this member's data since
  friend bool operator==(const Dispute&, const Dispute&) = default;
};
Dispute DisputeAfter(const Dispute& before, const HashRound& round);

enum class StartDecision {
  kServe,            // a majority has this member's data
  kServeUnverified,  // none differs, and no further peer can be compared in time
  kRefuse,
  kAskAgain,
};
// For a member that does not serve yet. `out_of_time`: the peers have had long enough to respond.
// A member is never refused on the word of one db that may be wrong itself.
StartDecision DecideAtStart(HashRound round, bool out_of_time);
// Autopilot's variant. Where members differ and no majority can form, the member is not refused:
// the quorum needs its vote. It serves no clients either.
StartDecision DecideUnderAutopilot(const HashRound& round, bool out_of_time);

// A response of a peer's /members/hashkv to a request for `revision`.
absl::StatusOr<mvcc::HashKv> ParsePeerHash(int http_status, std::string_view body,
                                           int64_t revision);
// Of the same response. etcd has none, and counts as settled.
member::DbStanding ParsePeerStanding(std::string_view body);

}  // namespace api
