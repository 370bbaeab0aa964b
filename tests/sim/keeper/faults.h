// What can happen in a step: faults of the stores, the keepers and the cluster, and what an
// operator does. One thread.
#pragma once

#include <cstddef>
#include <map>
#include <span>
#include <string_view>

#include "base/random.h"
#include "checker.h"
#include "world.h"

namespace keeper_sim {

struct Scene {
  World& world;
  Checker& checker;
  base::Random& random;
  std::map<size_t, Machine::State> old_states;  // by keeper: a copy from an earlier step
  bool clock_was_stepped = false;
};

// The worlds that have a fault.
enum class In { kAll, kWide, kWithBundles };

struct Fault {
  std::string_view name;
  int weight;
  // False: it does not apply to this world as it is, and nothing happened.
  bool (*apply)(Scene& scene);
  In in = In::kAll;
};
std::span<const Fault> AllFaults();

// Ends each passing fault with a chance of one in `one_in`.
void EndFaults(Scene& scene, uint64_t one_in);
// Does what `status` on that machine prints for the risk, and nothing else.
void FollowRemedy(Scene& scene, Machine& keeper, const catalog::Risk& risk);

}  // namespace keeper_sim
