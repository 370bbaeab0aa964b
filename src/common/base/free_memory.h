// For programs that run for months. Thread-safe.
#pragma once

#include <malloc.h>

#include <cstddef>

namespace base {

// Each arena keeps what it needed at its busiest, so without this the process grows for hours.
// An arena is locked while it is trimmed, which is not worth it for a few MiB.
inline void GiveBackFreeMemory() {
  constexpr size_t kFreeBytesMax = 16u << 20;
  if (mallinfo2().fordblks > kFreeBytesMax) malloc_trim(0);
}

}  // namespace base
