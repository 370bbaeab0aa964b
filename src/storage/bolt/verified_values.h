// Remembers the checksums of small values whose pages were found intact, so that the next read
// verifies the value and not its whole page. Design: docs/internals/checksums.md.
//
// Any thread. Each entry stands by itself, so a race can only lose or duplicate one.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <vector>

#include "base/prefetch.h"

namespace bolt::internal {

class VerifiedValues {
 public:
  // So many bytes before a value count as its own. They hold its key.
  static constexpr size_t kKeyBytesMax = 32;

  struct Value {
    uint64_t offset = 0;  // in the file
    uint32_t bytes = 0;
    uint32_t page_sum = 0;
    uint32_t sum = 0;
  };

  void Prefetch(uint64_t offset) const { base::Prefetch(&sets_[SetOf(offset)]); }

  bool Contains(const Value& value) const {
    const uint64_t wanted = EntryOf(value);
    bool found = false;
    for (const auto& entry : sets_[SetOf(value.offset)])
      found |= entry.load(std::memory_order_relaxed) == wanted;
    return found;
  }

  // Evicts the oldest entry of its set.
  void Add(const Value& value) {
    uint64_t moved = EntryOf(value);
    for (auto& entry : sets_[SetOf(value.offset)])
      moved = entry.exchange(moved, std::memory_order_relaxed);
  }

 private:
  static constexpr int kSetBits = 14;
  struct alignas(32) Set : std::array<std::atomic<uint64_t>, 4> {};

  static uint64_t Hash(uint64_t x) { return (x ^ x >> 32) * 0x9e3779b97f4a7c15; }
  static size_t SetOf(uint64_t offset) { return Hash(Hash(offset)) >> (64 - kSetBits); }
  // Never 0, which is an unused entry.
  static uint64_t EntryOf(const Value& value) {
    const uint64_t place =
        Hash(Hash(value.offset) + (uint64_t{value.bytes} << 32 | value.page_sum));
    return (place >> 32 | 1) << 32 | value.sum;
  }

  std::vector<Set> sets_ = std::vector<Set>(size_t{1} << kSetBits);
};

}  // namespace bolt::internal
