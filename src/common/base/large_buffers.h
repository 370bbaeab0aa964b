// For commands that move much data and then end. A daemon does without, to stay small.
#pragma once

#include <malloc.h>

namespace base {

// A snapshot, a page of keys or a block of segments passes through buffers of megabytes. Returning
// each to the system costs as much time in page faults as the work itself.
inline void ReuseLargeBuffers() {
  mallopt(M_MMAP_THRESHOLD, 16 << 20);
  mallopt(M_TRIM_THRESHOLD, 32 << 20);
}

}  // namespace base
