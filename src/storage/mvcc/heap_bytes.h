#pragma once

#include <cstddef>
#include <string>

namespace mvcc::internal {

// What a string takes from the heap: nothing if it is short, else also its NUL and malloc's header.
inline size_t HeapBytes(const std::string& text) {
  return text.capacity() <= 15 ? 0 : text.capacity() + 9;
}

}  // namespace mvcc::internal
