#include "api/hash_comparison.h"

#include <algorithm>
#include <cstddef>
#include <limits>
#include <map>
#include <nlohmann/json.hpp>
#include <set>
#include <utility>

#include "base/bytes.h"
#include "base/go_text.h"
#include "base/status.h"

namespace api {
namespace {

// A learner may hold a copy of a corrupt leader's db, so it has a say only beside a lone voter.
bool HasSay(const HashRound& round, bool is_learner) {
  const auto voters = std::ranges::count(round.peers, false, &PeerHash::is_learner);
  return !is_learner || voters + (round.local_is_learner ? 0 : 1) < 2;
}

// Of the members that have a say.
size_t MembersOf(const HashRound& round) {
  size_t members = HasSay(round, round.local_is_learner) ? 1 : 0;
  for (const PeerHash& peer : round.peers) members += HasSay(round, peer.is_learner) ? 1 : 0;
  return members;
}

size_t MajorityOf(const HashRound& round) { return MembersOf(round) / 2 + 1; }

// The member whose db `id` has, directly or through others; `id` itself if it has its own.
uint64_t OriginOf(const HashRound& round, uint64_t id) {
  std::vector<uint64_t> path;
  while (std::ranges::find(path, id) == path.end()) {
    path.push_back(id);
    const auto peer = std::ranges::find(round.peers, id, &PeerHash::id);
    uint64_t source = id == round.local_id ? round.local_copy_of : 0;
    if (peer != round.peers.end()) source = peer->standing.copy_of;
    if (source == 0) return id;
    id = source;
  }
  // Copies of each other: the lowest id in the cycle stands for them and for their copies.
  return *std::min_element(std::ranges::find(path, id), path.end());
}

// The origins of the dbs of those peers that have a say and this agreement.
std::set<uint64_t> OriginsOfPeers(const HashRound& round, PeerAgreement agreement) {
  std::set<uint64_t> origins;
  for (const PeerHash& peer : round.peers) {
    if (HasSay(round, peer.is_learner) && Compare(round, peer) == agreement)
      origins.insert(OriginOf(round, peer.id));
  }
  return origins;
}

bool IsAhead(const HashRound& round, const mvcc::HashKv& peer) {
  return round.after_read.has_value() && (peer.current_revision > round.after_read->current ||
                                          peer.compact_revision > round.after_read->compact);
}

bool IsComparable(const mvcc::HashKv& a, const mvcc::HashKv& b) {
  return a.hash_revision == b.hash_revision && a.compact_revision == b.compact_revision;
}

// Whether members differ, and no peer that responds can complete a majority. One that needs a
// snapshot cannot: an unchecked leader sends none, and a copy has no vote.
bool IsTie(const HashRound& round) {
  const auto may_decide = [&](const PeerHash& peer) {
    const bool catches_up =
        Compare(round, peer) == PeerAgreement::kBehind && !peer.stalled && !peer.awaits_db;
    return catches_up || peer.differs_earlier;
  };
  return CorruptMembers(round) == std::vector{kUnidentifiedMember} &&
         std::ranges::none_of(round.peers, may_decide);
}

// An integer field, which is left out when it is zero; nothing if it is of another type.
std::optional<int64_t> IntegerField(const nlohmann::json& object, const char* name) {
  const auto field = object.find(name);
  if (field == object.end()) return 0;
  if (!field->is_number_integer()) return std::nullopt;
  return field->get<int64_t>();
}

}  // namespace

PeerAgreement Compare(const HashRound& round, const PeerHash& peer) {
  if (peer.differs_earlier) return PeerAgreement::kDifferent;
  if (peer.hash.status() == mvcc::FutureRevisionError()) return PeerAgreement::kBehind;
  if (peer.hash.status() == mvcc::CompactedError()) return PeerAgreement::kNotComparable;
  if (!peer.hash.ok()) return PeerAgreement::kNoResponse;

  const mvcc::HashKv& hash = *peer.hash;
  if (IsAhead(round, hash)) return PeerAgreement::kDifferent;
  if (IsComparable(hash, round.local)) {
    if (hash.hash == round.local.hash) return PeerAgreement::kSame;
    const bool reliable =
        round.local.has_keys || round.local.compact_revision <= 0 || round.compare_without_keys;
    return reliable ? PeerAgreement::kDifferent : PeerAgreement::kNotComparable;
  }
  const bool behind = hash.hash_revision < round.local.hash_revision ||
                      hash.compact_revision < round.local.compact_revision;
  return behind ? PeerAgreement::kBehind : PeerAgreement::kNotComparable;
}

size_t CountPeers(const HashRound& round, PeerAgreement agreement) {
  return static_cast<size_t>(std::ranges::count_if(
      round.peers, [&](const PeerHash& peer) { return Compare(round, peer) == agreement; }));
}

std::vector<uint64_t> CorruptMembers(const HashRound& round) {
  // Members by what they hold: whether they are ahead of this one, and their comparable hash.
  using Contents = std::pair<bool, std::optional<uint32_t>>;
  struct Group {
    std::vector<uint64_t> ids;
    std::set<uint64_t> origins;  // one vote each
  };
  std::map<Contents, Group> groups;
  const auto add = [&](const Contents& contents, uint64_t id, bool is_learner) {
    Group& group = groups[contents];
    group.ids.push_back(id);
    if (HasSay(round, is_learner)) group.origins.insert(OriginOf(round, id));
  };
  add({false, round.local.hash}, round.local_id, round.local_is_learner);
  for (const PeerHash& peer : round.peers) {
    const PeerAgreement agreement = Compare(round, peer);
    if (agreement != PeerAgreement::kSame && agreement != PeerAgreement::kDifferent) continue;
    if (!peer.hash.ok()) continue;  // compared at another revision
    Contents contents{IsAhead(round, *peer.hash), std::nullopt};
    if (IsComparable(*peer.hash, round.local)) contents.second = peer.hash->hash;
    add(contents, peer.id, peer.is_learner);
  }
  if (groups.size() == 1) return {};

  std::vector<uint64_t> minority;
  bool has_majority = false;
  for (const auto& [contents, group] : groups) {
    if (group.origins.size() >= MajorityOf(round)) {
      has_majority = true;
    } else {
      minority.insert(minority.end(), group.ids.begin(), group.ids.end());
    }
  }
  std::ranges::sort(minority);
  return has_majority ? minority : std::vector{kUnidentifiedMember};
}

Dispute DisputeAfter(const Dispute& before, const HashRound& round) {
  Dispute after;
  for (const PeerHash& peer : round.peers) {
    const PeerAgreement agreement = Compare(round, peer);
    if (agreement == PeerAgreement::kDifferent ||
        (agreement != PeerAgreement::kSame && before.peers.contains(peer.id)))
      after.peers.insert(peer.id);
  }
  std::set<uint64_t> in_favour = OriginsOfPeers(round, PeerAgreement::kSame);
  if (HasSay(round, round.local_is_learner)) in_favour.insert(OriginOf(round, round.local_id));
  // A peer that a majority has outvoted proves nothing new while a part of that is away.
  after.own = !after.peers.empty() && in_favour.size() < MajorityOf(round) &&
              (before.own || !std::ranges::includes(before.peers, after.peers));
  return after;
}

StartDecision DecideAtStart(HashRound round, bool out_of_time) {
  // A learner may take arbitrarily long to start or to catch up; nobody waits for it.
  const bool learners_count = HasSay(round, /*is_learner=*/true);
  std::erase_if(round.peers, [&](const PeerHash& peer) {
    const PeerAgreement agreement = Compare(round, peer);
    const bool compared =
        agreement == PeerAgreement::kSame || agreement == PeerAgreement::kDifferent;
    return peer.is_learner && !(learners_count && compared);
  });
  const size_t own = HasSay(round, round.local_is_learner) ? 1 : 0;
  const size_t majority = MajorityOf(round);
  const size_t same = own + CountPeers(round, PeerAgreement::kSame);
  const size_t different = CountPeers(round, PeerAgreement::kDifferent);
  const size_t behind = CountPeers(round, PeerAgreement::kBehind);
  std::set<uint64_t> in_favour = OriginsOfPeers(round, PeerAgreement::kSame);
  if (own > 0) in_favour.insert(OriginOf(round, round.local_id));
  const size_t against = OriginsOfPeers(round, PeerAgreement::kDifferent).size();
  const auto differs_unsettled = [&round](const PeerHash& peer) {
    return Compare(round, peer) == PeerAgreement::kDifferent && !peer.standing.settled();
  };
  const bool outweighed =
      against > 1 || (against == 1 && std::ranges::none_of(round.peers, differs_unsettled));

  // Equal hashes alone do not show that this member lacks the newest revisions.
  const bool current = round.after_read.has_value() || out_of_time;
  if (current && (in_favour.size() >= majority || same == MembersOf(round)))
    return StartDecision::kServe;
  if (outweighed && MembersOf(round) - against < majority) return StartDecision::kRefuse;
  // A majority that includes copies confirms nothing, but the missing members cannot outvote it.
  if (current && same >= majority && different + behind == 0)
    return StartDecision::kServeUnverified;
  if (!out_of_time) return StartDecision::kAskAgain;

  // A member that applied entries twice is ahead of a majority that never catches up. Other peers
  // that are behind may only be slow, and leaving could take the quorum from them.
  // But nothing is committed while the quorum needs a peer that waits for this db.
  const auto can_commit = [&round](const PeerHash& peer) {
    return !peer.awaits_db && Compare(round, peer) != PeerAgreement::kNoResponse;
  };
  const bool quorum_awaits_db =
      std::ranges::any_of(round.peers, &PeerHash::awaits_db) &&
      own + static_cast<size_t>(std::ranges::count_if(round.peers, can_commit)) < majority;
  size_t stalled = 0;
  size_t catching_up = 0;
  for (const PeerHash& peer : round.peers) {
    if (peer.awaits_db || (peer.stalled && quorum_awaits_db)) continue;
    stalled += peer.stalled ? 1 : 0;
    catching_up += Compare(round, peer) == PeerAgreement::kBehind ? 1 : 0;
  }
  if (outweighed || stalled >= majority) return StartDecision::kRefuse;
  if (different > 0 || (catching_up > 0 && same == own)) return StartDecision::kAskAgain;
  return StartDecision::kServeUnverified;
}

StartDecision DecideUnderAutopilot(const HashRound& round, bool out_of_time) {
  const StartDecision decision = DecideAtStart(round, out_of_time);
  // The source of a copy may know of an opponent that does not respond now.
  const bool copies_disputed_db = std::ranges::any_of(round.peers, [&](const PeerHash& peer) {
    return peer.id == round.local_copy_of && peer.standing.disputed;
  });
  if (decision == StartDecision::kServeUnverified && copies_disputed_db)
    return StartDecision::kAskAgain;
  return decision != StartDecision::kServe && IsTie(round) ? StartDecision::kAskAgain : decision;
}

member::DbStanding ParsePeerStanding(std::string_view body) {
  const auto json = nlohmann::json::parse(body, nullptr, /*allow_exceptions=*/false);
  if (!json.is_object()) return {};
  member::DbStanding standing{.unconfirmed = json.contains("engram_unconfirmed"),
                              .disputed = json.contains("engram_disputed")};
  const auto source = json.find("engram_copy_of");
  uint64_t id = 0;
  if (source != json.end() && source->is_string() &&
      base::ParseHexId(source->get_ref<const std::string&>(), &id)) {
    standing.copy_of = id;
  }
  return standing;
}

absl::StatusOr<mvcc::HashKv> ParsePeerHash(int http_status, std::string_view body,
                                           int64_t revision) {
  const auto unusable = [&] {
    return base::MakeStatus(absl::StatusCode::kUnknown, "unexpected response: HTTP {} {}",
                            http_status, base::GoQuote(body.substr(0, 200)));
  };
  if (http_status == 400) {
    if (body.find("required revision is a future revision") != std::string_view::npos)
      return mvcc::FutureRevisionError();
    if (body.find("required revision has been compacted") != std::string_view::npos)
      return mvcc::CompactedError();
  }
  if (http_status != 200) return unusable();

  const auto json = nlohmann::json::parse(body, nullptr, /*allow_exceptions=*/false);
  if (!json.is_object() || !json.contains("header")) return unusable();
  const auto current = IntegerField(json["header"], "revision");
  const auto hash = IntegerField(json, "hash");
  const auto compact = IntegerField(json, "compact_revision");
  const auto hashed = IntegerField(json, "hash_revision");
  if (!current || !hash || !compact || !hashed || *current <= 0 || *hash < 0 ||
      *hash > std::numeric_limits<uint32_t>::max())
    return unusable();
  // etcd 3.5 does not say at which revision it hashed.
  const int64_t requested = revision != 0 ? revision : *current;
  return mvcc::HashKv{.hash = static_cast<uint32_t>(*hash),
                      .hash_revision = *hashed != 0 ? *hashed : requested,
                      .compact_revision = *compact,
                      .current_revision = *current};
}

}  // namespace api
