#pragma once

#include <cstdint>

namespace member {

// What autopilot leaves free on the db's disk, for four segments of the WAL.
inline constexpr int64_t kDiskReserveBytes = 256 << 20;

}  // namespace member
