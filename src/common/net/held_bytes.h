// What all connections of the process hold together, of answers not yet taken and of requests not
// yet whole, and the limits of both. Each holder has a HeldBytes, used by one thread at a time,
// which adds its share to the total in steps, so that small messages cost no shared counter. All()
// and the limits are thread-safe.
#pragma once

#include <atomic>
#include <cstdint>

#include "base/limit.h"

namespace net {

// What each of the two totals may reach before only small messages are admitted.
inline std::atomic<uint64_t> held_bytes_max{1 << 30};

// One total for each `Kind`.
template <typename Kind>
class HeldBytes {
 public:
  HeldBytes() = default;
  ~HeldBytes() { Set(0); }
  HeldBytes(const HeldBytes&) = delete;
  HeldBytes& operator=(const HeldBytes&) = delete;

  // `bytes` are held here now.
  void Set(uint64_t bytes) {
    const uint64_t steps = bytes / kStepBytes - bytes_ / kStepBytes;  // wraps where it is less
    if (steps != 0) all_.fetch_add(steps * kStepBytes, std::memory_order_relaxed);
    bytes_ = bytes;
  }
  void Add(uint64_t bytes) { Set(bytes_ + bytes); }
  void Remove(uint64_t bytes) { Set(bytes_ - bytes); }
  uint64_t bytes() const { return bytes_; }
  static uint64_t All() { return all_.load(std::memory_order_relaxed); }
  // Whether the total is within `max`; where it is not, the caller refuses something.
  static bool Within(uint64_t max) {
    if (All() <= max) return true;
    base::LimitReached(base::Limit::kBufferedBytes);
    return false;
  }

 private:
  static constexpr uint64_t kStepBytes = 64 << 10;
  static inline std::atomic<uint64_t> all_{0};
  uint64_t bytes_ = 0;
};
using WaitingOutput = HeldBytes<struct WaitingOutputKind>;
using UnfinishedInput = HeldBytes<struct UnfinishedInputKind>;

// Whether one holder may have `bytes` of unfinished requests: beyond held_bytes_max, no more
// than a request of etcd's default limit needs as JSON.
inline bool AdmitsInput(uint64_t bytes) {
  return bytes <= 4 << 20 || UnfinishedInput::Within(held_bytes_max);
}
inline constexpr char kTooMuchInput[] =
    "unfinished requests of all clients exceed --engram-max-buffered-bytes; try again";

// How much output may wait for flow control or a socket. An answer that is not admitted ends its
// stream (HTTP/2: ENHANCE_YOUR_CALM, which gRPC clients report as RESOURCE_EXHAUSTED) or its
// connection (HTTP/1).
struct OutputLimits {
  // Nothing is added to a connection in which more waits. So one answer of any size passes.
  uint64_t connection_bytes_max = 256 << 20;
  // What a connection may hold beyond held_bytes_max: what many clients do not take must not fill
  // the memory, and small answers do not suffer for it.
  uint64_t small_bytes = 8 << 20;

  // Whether an answer of `bytes` may be added to a connection in which `waiting` wait.
  bool Admits(uint64_t waiting, uint64_t bytes) const {
    if (waiting > connection_bytes_max) return false;
    return waiting + bytes <= small_bytes || WaitingOutput::Within(held_bytes_max);
  }
};

}  // namespace net
