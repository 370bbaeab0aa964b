// One seed: steps of faults, operations and time, each followed by the checkers; then the faults
// stop, and the cluster must become protected again. One thread; seeds may run side by side.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "checker.h"
#include "planted.h"

namespace keeper_sim {

struct RunOptions {
  int steps = 24;
  bool reverts = false;  // the world of reverts.h
  bool offsite = false;
  bool wide = false;      // see Shape
  bool thorough = false;  // see Checker
  bool verbose = false;   // prints each step
  Plant plant = Plant::kNone;
  // Its guarantee alone is checked, and its faults are favoured. Null: all alike.
  const PlantInfo* looking_for = nullptr;
};

struct Outcome {
  std::optional<Violation> violation;      // the first
  std::map<std::string, uint64_t> drawn;   // faults and operations that took effect
  std::map<std::string, uint64_t> probes;  // see Checker
  std::string digest;                      // of the stores at the end: the same for a seed
};

Outcome RunSeed(uint64_t seed, const RunOptions& options);

// Every name that Outcome::drawn can have.
std::vector<std::string> FaultNames(bool wide);

}  // namespace keeper_sim
