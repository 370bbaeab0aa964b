// One run from a seed: faults under load, then a healed cluster that must make progress and agree.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "sim/clients.h"
#include "sim/cluster.h"
#include "sim/incidents.h"
#include "sim/nemesis.h"
#include "sim/sim_files.h"
#include "sim/world.h"

namespace sim {

// 1, 3 or 5.
size_t FoundersOf(uint64_t seed);

class Scenario {
 public:
  Scenario(uint64_t seed, size_t founders, Breakage breakage, bool trace);

  // Random faults; with `autopilot`, its incidents too. The outcome is in world().
  void Run(bool autopilot);
  // A short script, the same for a seed, in which the n-th change of the first member's disk fails
  // (see Machine::FailDiskAt). Returns whether the script was long enough to reach it.
  bool RunWithDiskFailure(uint64_t n, bool once, bool power_cut);

  World& world() { return world_; }

 private:
  // Calls `step` again and again, after pauses of up to `pause_max`, while `*running`.
  void Repeat(const bool* running, Duration pause_max, const std::function<void()>& step);
  void RunHistory();
  void RunIncidents();
  void RunFaults();
  void RunSlowLeader();
  void RunStalledMember();
  void RunHungLeader();
  void RunSlowDisks();
  void RunRefusingLeaders();
  void RunFrozenLeader();
  bool AwaitAllReady();
  void Finish();
  bool Settle();
  // Empty once the cluster is whole and idle.
  std::string Unsettled();
  void CompareMembers();

  World world_;
  const uint64_t seed_;
  bool loaded_ = true;
  bool faulty_ = true;
  // Destroyed after the cluster, whose members complete their calls as they end.
  std::unique_ptr<Clients> clients_;
  std::unique_ptr<Nemesis> nemesis_;
  std::unique_ptr<Incidents> incidents_;
  Cluster cluster_;
};

}  // namespace sim
