// Whether a member is fit to lead, and who should lead instead. Pure functions, thread-safe.
// The reasons are in docs/decisions/0020-fit-to-lead.md.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string_view>

#include "base/clock.h"
#include "raft/types.h"

namespace member {

// From best to worst. The numbers are sent to the leader, in the reject_hint of MsgHeartbeatResp;
// etcd neither sets nor reads that field there, and so counts as fit.
enum class Fitness : uint8_t {
  kFit = 0,
  kSlowWal = 1,
  kBehind = 2,
  kUnverified = 3,
  kCorrupt = 4,
  kDbHangs = 5,
  kWalHangs = 6,
  kSilent = 7,  // what a leader makes of a follower that does not respond or replicate
};
// For logs.
std::string_view FitnessText(Fitness fitness);

inline constexpr uint64_t kUnappliedEntriesMax = 5000;  // as etcd

struct FitnessFacts {
  bool verified = true;  // its corruption check at start is off, or has let it serve
  bool named_by_corrupt_alarm = false;
  bool damaged = false;  // see DbTrust::damaged
  uint64_t unapplied_entries = 0;
  bool backlogged = false;    // see ApplyLoop::backlogged
  int slow_syncs = 0;         // of the WAL, in a row, up to now
  base::Duration wal_wait{};  // for how long the present write of the WAL has been running
  base::Duration db_wait{};   // for how long a commit of the db, or a .snap file, has been overdue
};
Fitness FitnessOf(const FitnessFacts& facts, base::Duration election_timeout);

// A slow member's db is as good as any other.
constexpr bool MaySendDb(Fitness fitness) { return fitness < Fitness::kUnverified; }

// A voter that the leader reaches.
struct Successor {
  raft::NodeId id = raft::kNoNode;
  Fitness fitness = Fitness::kFit;
  raft::Index match = 0;
  base::Duration connected_since{};
  bool catching_up = false;  // kSilent only because it does not replicate yet; it could vote
};
// The fittest; of those, the one with the longest log, and then the one connected longest. kNoNode
// if there is none.
raft::NodeId BestSuccessor(std::span<const Successor> successors);
// Whether a cluster of `voters` is better off with another leader than one of fitness `own`.
bool ShouldHandOver(Fitness own, std::span<const Successor> successors, size_t voters);

}  // namespace member
