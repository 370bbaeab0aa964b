#pragma once

#include <cstdint>

namespace mvcc {

// What autopilot and the index file leave free on the db's disk, for four segments of the WAL.
inline constexpr int64_t kDiskReserveBytes = 256 << 20;

}  // namespace mvcc
