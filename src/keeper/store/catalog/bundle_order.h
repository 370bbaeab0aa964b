// The order of bundles across state directories. Pure; any thread.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>

#include "catalog/bundles.h"
#include "catalog/timetable.h"

namespace catalog {

// Its date, unless its number is later: that exceeds those of all bundles that its keeper could
// see, also of ones that a clock dated ahead.
inline Time PlaceInOrder(const Object& bundle) {
  const uint64_t seconds =
      std::min<uint64_t>(NumberOfBundle(bundle), Time::max() / std::chrono::seconds(1));
  const Time date = SeenOf(bundle).to;
  return seconds < kBundleNumberMin ? date : std::max<Time>(date, std::chrono::seconds(seconds));
}

}  // namespace catalog
