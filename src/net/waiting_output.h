// What waits to be sent in all connections of the process, and its limits. Whatever holds output
// has a WaitingOutput, used by one thread at a time, and tells it its own share in steps, so that a
// small answer costs no shared counter. All() and OutputLimits are thread-safe.
#pragma once

#include <atomic>
#include <cstdint>

namespace net {

class WaitingOutput {
 public:
  WaitingOutput() = default;
  ~WaitingOutput() { Set(0); }
  WaitingOutput(const WaitingOutput&) = delete;
  WaitingOutput& operator=(const WaitingOutput&) = delete;

  // `bytes` are held here now.
  void Set(uint64_t bytes) {
    const uint64_t told = bytes / kStepBytes * kStepBytes;
    if (told == told_) return;
    all_.fetch_add(told - told_, std::memory_order_relaxed);  // wraps where it is less
    told_ = told;
  }
  static uint64_t All() { return all_.load(std::memory_order_relaxed); }

 private:
  static constexpr uint64_t kStepBytes = 64 << 10;
  static inline std::atomic<uint64_t> all_{0};
  uint64_t told_ = 0;
};

// How much output may wait for flow control or a socket. An answer that is not admitted ends its
// stream (HTTP/2: ENHANCE_YOUR_CALM, which gRPC clients report as RESOURCE_EXHAUSTED) or its
// connection (HTTP/1).
struct OutputLimits {
  // Nothing is added to a connection in which more waits. So one answer of any size passes.
  uint64_t connection_bytes_max = 256 << 20;
  // Once more than this waits in the whole process, a connection may hold `small_bytes`: what many
  // clients do not take must not fill the memory, and small answers do not suffer for it.
  uint64_t all_bytes_max = 1 << 30;
  uint64_t small_bytes = 8 << 20;

  // Whether an answer of `bytes` may be added to a connection in which `waiting` wait.
  bool Admits(uint64_t waiting, uint64_t bytes) const {
    if (waiting > connection_bytes_max) return false;
    return waiting + bytes <= small_bytes || WaitingOutput::All() <= all_bytes_max;
  }
};

}  // namespace net
