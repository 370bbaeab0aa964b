// Seeds that show faults of the keeper which are still open; docs/status.md states each as a limit.
// Pure; any thread.
#pragma once

#include <cstdint>
#include <string_view>

namespace keeper_sim {

// The fault for which this seed is known to violate this guarantee; empty: it is not known to.
std::string_view KnownFailure(uint64_t seed, int guarantee);

}  // namespace keeper_sim
