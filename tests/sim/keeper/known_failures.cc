#include "known_failures.h"

namespace keeper_sim {
namespace {

struct OpenFault {
  uint64_t seed;
  int guarantee;
  std::string_view what;
};

constexpr std::string_view kUnderOldName =
    "a reader that names a store differently can list objects that the store has lost";
constexpr std::string_view kRollUpUnreached =
    "a reader that names the stores differently can miss a segment that lies in a roll-up";
constexpr std::string_view kAccuserPruned =
    "in a timeline that ended during a dispute, retention can delete the suspect side only";

// Of seeds 1 to 100. A change of the product or the simulator may move them.
constexpr OpenFault kOpenFaults[] = {
    {22, 3, kUnderOldName}, {38, 5, kAccuserPruned}, {42, 3, kRollUpUnreached},
    {43, 3, kUnderOldName}, {44, 3, kUnderOldName},  {92, 3, kUnderOldName},
};

}  // namespace

std::string_view KnownFailure(uint64_t seed, int guarantee) {
  for (const OpenFault& fault : kOpenFaults) {
    if (fault.seed == seed && fault.guarantee == guarantee) return fault.what;
  }
  return {};
}

}  // namespace keeper_sim
