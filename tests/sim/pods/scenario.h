// One run of a StatefulSet from a seed: scaling, faults and a person's steps, and then a cluster
// that must become whole.
#pragma once

#include <cstdint>

#include "sim/runner.h"
#include "sim/sim_files.h"

namespace sim {

Outcome RunPods(uint64_t seed, Breakage breakage, bool trace);

}  // namespace sim
