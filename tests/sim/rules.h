// Checks what autopilot does against what the simulation knows to be true. Each failure begins with
// the rule: A1 do no harm, A2 only etcd's requests, A3 every action is explained, A4 no loops.
#pragma once

#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/metrics.h"
#include "raft/types.h"
#include "sim/model.h"
#include "sim/world.h"
#include "support/memory_files.h"

namespace sim {

class Cluster;
class Machine;

// The only prefix that grows without end.
inline constexpr std::string_view kRunawayPrefix = "runaway/";

class Rules {
 public:
  Rules(Cluster& cluster, World& world) : cluster_(cluster), world_(world) {}

  // --- faults ---
  // `wiped`: the journal has gone too.
  void OnLoss(const Machine& machine, bool wiped);

  // --- starts ---
  void OnStart(const Machine& machine);
  void OnLog(const Machine& machine, std::string_view line);
  void OnPastSeen(const Machine& machine);
  void OnWaiting(const Machine& machine);
  // `founds`: the member starts as the founder of a cluster.
  void OnPrepared(const Machine& machine, bool founds);
  void OnReplaced(Machine& machine);

  // --- requests to change the members, and their success ---
  void OnRemoval(const Machine& machine, raft::NodeId id);
  void OnAddition(const Machine& machine);
  void OnPromotion(const Machine& machine, raft::NodeId id);
  void OnChanged(const Machine& machine, raft::NodeId id);
  bool IsGivenUp(raft::NodeId id) const { return given_up_.contains(id); }

  // --- space ---
  // Each committed entry, after the model has applied it.
  void OnEntry(const raft::Entry& entry);
  void OnTick(const Machine& machine, base::Metrics& metrics);
  void OnDefragmentation(const Machine& machine);
  void OnDelay(const Machine& machine);
  void OnRefusal(const Machine& machine, const Op& put, base::Metrics& metrics);

 private:
  struct OfProcess {
    std::vector<std::string> log;
    std::multiset<test_support::MemoryFiles::Sparse> files;  // at the start, after a loss
    std::vector<raft::NodeId> changed;
    std::vector<Duration> compactions;
    size_t counted_compactions = 0;
    std::optional<Duration> defragmented_at;
    bool defragments = false;
  };
  struct OfMachine {
    raft::Index lost_at = 0;
    bool knows_its_past = false;
    size_t removals = 0;  // since it was last wiped
    OfProcess process;
  };

  OfMachine& Of(const Machine& machine);
  // Whether one line of its present process has all `parts`.
  bool HasLogged(const Machine& machine, std::initializer_list<std::string_view> parts);
  void CheckCompaction(int64_t revision);

  Cluster& cluster_;
  World& world_;
  std::map<size_t, OfMachine> machines_;
  std::set<raft::NodeId> given_up_;
  std::vector<Duration> revision_times_;  // when each was committed
  std::string compaction_lines_;          // of all processes
};

}  // namespace sim
