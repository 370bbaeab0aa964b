// For commands that read many segments. The daemon does without, to stay small.
#pragma once

#include <malloc.h>

namespace keeper {

// A block of a roll-up passes through several buffers of 4 MiB. Returning each to the system costs
// as much time in page faults as the reading itself.
inline void ReuseLargeBuffers() {
  mallopt(M_MMAP_THRESHOLD, 16 << 20);
  mallopt(M_TRIM_THRESHOLD, 32 << 20);
}

}  // namespace keeper
