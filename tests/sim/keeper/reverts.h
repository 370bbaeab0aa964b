// A world for G15 alone. Its cluster is replaced behind the keepers' backs, by copies with the same
// ids that write mostly the same keys, and outgrow the old one. PastChecker judges the answers.
// One thread; seeds may run side by side.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "simulation.h"

namespace keeper_sim {

Outcome RunReverts(uint64_t seed, const RunOptions& options);

// Every name that Outcome::drawn can have.
std::vector<std::string> RevertStepNames();

}  // namespace keeper_sim
