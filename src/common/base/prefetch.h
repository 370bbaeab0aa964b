// Asking for memory before it is needed. Any thread.
#pragma once

namespace base {

// Starts to load the cache line at `address` and does not wait for it. Never faults.
inline void Prefetch(const void* address) {
  __builtin_prefetch(address);
  // GCC takes a function that only prefetches for one without effect, and drops calls of it.
  asm volatile("");
}

}  // namespace base
