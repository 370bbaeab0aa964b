// The corruption check at the start of one process. A server runs it on a thread that blocks, so
// this class takes the place of api::CorruptionChecker. The decisions are the production ones.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>

#include "api/hash_comparison.h"
#include "member/member.h"
#include "sim/world.h"

namespace sim {

class Cluster;
class Machine;

class StartCheck {
 public:
  // Begins at once, and goes on for as long as the present process of `machine` lives.
  StartCheck(Cluster& cluster, Machine& machine, member::Member& member);

 private:
  // Returns what schedules `step`. That may be called after the process has ended.
  std::function<void()> Later(Duration delay, std::function<void()> step);
  void AwaitStart();
  void AskPeers();
  api::PeerHash AskPeer(const cluster::Member& peer, int64_t revision);
  void Decide(bool out_of_time);
  void ExaminePeersBehind();
  bool WalContradictsDb(bool disputed);
  void Pass();
  void CollectHashes();
  void ConfirmDb();

  Cluster& cluster_;
  World& world_;
  Machine& machine_;
  member::Member& member_;
  raft::Index applied_ = 0;  // when the check began
  Duration deadline_{};
  std::optional<mvcc::HashKv> local_;  // empty: it is to be computed
  api::HashRound round_;
  std::map<uint64_t, int64_t> peer_revisions_;
  bool wal_checked_ = false;
};

}  // namespace sim
