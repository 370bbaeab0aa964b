// How much memory is left for the page cache. Thread-safe.
#pragma once

#include <cstdint>
#include <optional>

#include "base/cgroup.h"

namespace base {

// The bytes that the heaps of all processes leave for the page cache, on the machine and under the
// limits of this process's cgroup and its ancestors.
std::optional<double> RoomForCache(FileReader read);
// The same from the kernel's files; very large if it is unknown.
uint64_t RoomForCacheBytes();

}  // namespace base
