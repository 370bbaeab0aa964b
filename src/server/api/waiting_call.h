// Counts the memory of a call while it waits for the quorum, the leader or a helper. Its client may
// be gone by then, so flow control does not limit it. One count for the process; thread-safe.
#pragma once

#include <atomic>
#include <cstdint>
#include <utility>

namespace api {

class WaitingCall {
 public:
  static constexpr uint64_t kBytesMax = 256 << 20;
  static constexpr uint64_t kOverheadBytes = 1 << 10;
  // Calls that hold more get only half of kBytesMax, so they cannot shut out the others.
  static constexpr uint64_t kSmallRequestBytes = 4 << 10;

  // `request_bytes` is what the call keeps of its request.
  explicit WaitingCall(uint64_t request_bytes) : bytes_(request_bytes + kOverheadBytes) {
    const uint64_t limit = request_bytes <= kSmallRequestBytes ? kBytesMax : kBytesMax / 2;
    // The first always fits, whatever --max-request-bytes allows.
    if (total_.fetch_add(bytes_, std::memory_order_relaxed) >= limit) Release();
  }
  WaitingCall(WaitingCall&& other) noexcept : bytes_(std::exchange(other.bytes_, 0)) {}
  WaitingCall& operator=(WaitingCall&&) = delete;
  ~WaitingCall() { Release(); }

  // If not, the caller responds "too many requests".
  bool admitted() const { return bytes_ != 0; }
  // Whether streams should stop reading ahead, so that the rest is left for other calls.
  static bool crowded() { return total_.load(std::memory_order_relaxed) >= kBytesMax / 4; }

 private:
  void Release() {
    if (bytes_ != 0) total_.fetch_sub(std::exchange(bytes_, 0), std::memory_order_relaxed);
  }

  static inline std::atomic<uint64_t> total_{0};
  uint64_t bytes_;
};

}  // namespace api
