// Draws faults, and what an operator does: transfers, defragmentations and membership changes. Each
// seed uses its own selection of them, so that none is always masked by another.
#pragma once

#include <string>
#include <vector>

#include "sim/clients.h"
#include "sim/cluster.h"

namespace sim {

class Nemesis {
 public:
  Nemesis(Cluster& cluster, Clients& clients, bool may_change_members);

  void Strike();

 private:
  using Fault = void (Nemesis::*)(Machine& victim);

  // Machines.
  void Kill(Machine& victim);
  void CrashAll(Machine& victim);
  void Stop(Machine& victim);
  void Pause(Machine& victim);
  void StallApply(Machine& victim);
  // Disks.
  void FailDisk(Machine& victim);
  void FailNextStart(Machine& victim);
  void FillDisk(Machine& victim);
  void SlowWal(Machine& victim);
  void RationWal(Machine& victim);
  void HangDisk(Machine& victim);
  void EndWhileWalHangs(Machine& victim);
  void StallDb(Machine& victim);
  void Defragment(Machine& victim);
  void CutPowerInCompaction(Machine& victim);
  // The network.
  void Partition(Machine& victim);
  void CutOff(const Machine& victim, const Machine& companion, Duration duration);
  void PartitionOneWay(Machine& victim);
  void DegradeNetwork(Machine& victim);
  void BreakConnections(Machine& victim);
  void SuspectWrongly(Machine& victim);
  void RefusePeers(Machine& victim);
  void ReplaceStreams(Machine& victim);
  void FallBehind(Machine& victim);
  // The operator.
  void MoveLeader(Machine& victim);
  void ChangeMembers(Machine& via);
  void RemoveMember(member::Member& via);

  Duration DrawDuration() { return world_.Between(milliseconds(100), seconds(4)); }

  Cluster& cluster_;
  World& world_;
  Clients& clients_;
  std::vector<Fault> faults_;
  raft::NodeId voter_to_remove_ = raft::kNoNode;
  std::string url_to_remove_;
};

}  // namespace sim
