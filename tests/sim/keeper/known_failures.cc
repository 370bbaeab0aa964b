#include "known_failures.h"

namespace keeper_sim {
namespace {

struct OpenFault {
  uint64_t seed;
  int guarantee;
  std::string_view what;
};

constexpr std::string_view kAccuserPruned =
    "in a timeline that ended during a dispute, retention can delete the suspect side only";

// Of seeds 1 to 100. A change of the product or the simulator may move them.
constexpr OpenFault kOpenFaults[] = {
    {38, 5, kAccuserPruned},
};

}  // namespace

std::string_view KnownFailure(uint64_t seed, int guarantee) {
  for (const OpenFault& fault : kOpenFaults) {
    if (fault.seed == seed && fault.guarantee == guarantee) return fault.what;
  }
  return {};
}

}  // namespace keeper_sim
