// How long a small request may make no progress. One that hangs is soon repeated on another
// connection, with a longer timeout. Once the store has proved slow, requests get the longest at
// once, since repeating them would only add load. Times are monotonic. Thread-safe.
#pragma once

#include <algorithm>
#include <atomic>
#include <optional>

#include "base/clock.h"

namespace stores {

class StallTimeouts {
 public:
  static constexpr base::Duration kShortest = std::chrono::seconds(5);
  static constexpr base::Duration kLongest = std::chrono::minutes(1);

  struct Attempt {
    base::Duration timeout{0};
    base::Duration began{0};
    base::Duration ended{0};
    bool responded = false;
  };

  base::Duration First(base::Duration now) const {
    return now < slow_until_.load() ? kLongest : kShortest;
  }

  // The timeout of the next attempt; none if the request is not to be repeated.
  std::optional<base::Duration> After(const Attempt& attempt) {
    const base::Duration took = attempt.ended - attempt.began;
    const bool is_last = attempt.responded || attempt.timeout == kLongest;
    if (is_last && took >= kShortest) slow_until_ = attempt.ended + kLongest;
    if (is_last || took < attempt.timeout) return std::nullopt;
    return std::min(4 * attempt.timeout, kLongest);
  }

 private:
  std::atomic<base::Duration> slow_until_{base::Duration(0)};
};

}  // namespace stores
