// What a member without usable data does next. Pure functions of what it observes; the reasons are
// in docs/decisions/0075.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "cluster/membership.h"
#include "replace/journal.h"
#include "replace/others.h"

namespace replace {

inline constexpr size_t kReplacementsPerDayMax = 3;

// What the data directory still tells.
struct OwnData {
  Cause cause = Cause::kEmpty;
  bool has_files = false;  // that a new member must not start on
  bool restored = false;   // a person has restored it, and no other member has run with it
  bool ran_alone = false;  // it was the only voter, and not just of a cluster that is still new
  uint64_t member_id = 0;  // 0 if unknown, like the rest
  uint64_t cluster_id = 0;
  uint64_t index = 0;  // of the last raft entry in its db
  uint64_t term = 0;   // of that entry
};

struct Self {
  std::string name;
  std::function<bool(const cluster::Member&)> has_own_urls;  // as text
  // Whether URLs that are spelled differently lead here. It may wait for names, or be null.
  std::function<bool(const cluster::Member&)> resolves_to_own_urls = nullptr;
  bool joins = false;          // --initial-cluster-state existing
  bool is_pod = false;         // it is to vote, also if the cluster does not list it
  size_t initial_members = 0;  // in --initial-cluster
  size_t max_learners = 1;
  std::string journal_path;
  std::string record_path = {};  // of a cluster record that forbids founding; else empty
  OwnData data;
  uint64_t free_bytes = 0;               // on the disk of the data directory
  uint64_t wal_free_bytes = UINT64_MAX;  // on that of a --wal-dir
  uint64_t wal_bytes = 0;                // what its WAL grows to
  uint64_t new_wal_bytes = 0;            // what it begins with
  Journal journal;

  // The member with this one's peer URLs, or null. Names are resolved only if none has them as
  // text, and only those of members that are not named differently.
  const cluster::Member* FindIn(const member::RemoteCluster& cluster) const;
};

struct Observation {
  base::Duration now{};      // wall clock
  bool listened = false;     // the peer port has been open long enough for every peer to call
  bool knows_peers = false;  // there was a URL to ask
  std::vector<PeerView> views;
  std::vector<PeerCall> calls;
  absl::StatusOr<Quorum> quorum = absl::UnavailableError("no member has a client URL");
  std::set<uint64_t> serving;  // the members whose client URL responds under their id
};

// Whether the member has no past, and starts as its flags say.
bool IsFirstStart(const Self& self, const Observation& seen);

// Returns the journal that an empty member keeps while it waits. Once a peer with a history has
// listed it, that names the peers, so that it founds no cluster when they are out of reach.
Journal JournalWhileWaiting(const Self& self, const Observation& seen);

enum class Step : uint8_t { kWait, kGiveUp, kRemove, kMoveAside, kAdd, kDisarm, kJoin };

struct Decision {
  Step step = Step::kWait;
  std::string reason;  // to wait or give up, with what a person can do
  Journal journal;     // of the other steps: what must be durable first
};
// Requires !IsFirstStart(self, seen).
Decision Decide(const Self& self, const Observation& seen);

// A member that serves as the only voter.
struct LoneVoter {
  uint64_t cluster_id = 0;
  bool founded_here = false;  // this process founded the cluster
  bool is_new = false;        // and did so within the last minute
};
// Whether the callers are a cluster that this member belongs to, with a history that it lacks.
// `seen.calls` are only those of members that it has never heard of.
bool HasLostItsCluster(const Self& self, const LoneVoter& voter, const Observation& seen);

}  // namespace replace
