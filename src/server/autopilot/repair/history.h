// The repairs of one process, and the back-off between them. A plain value; not thread-safe.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <vector>

#include "base/clock.h"

namespace repair {

class History {
 public:
  // Returns the wait before a repair that is needed at `now`, a monotonic time. The first three of
  // a day have none, and then it doubles.
  base::Duration PauseAt(base::Duration now) const {
    const auto recent = std::ranges::count_if(
        attempts_, [now](base::Duration time) { return now - time < kRemembered; });
    if (recent < kWithoutPause) return {};
    const base::Duration pause = kPauseMin * (int64_t{1} << (recent - kWithoutPause));
    return std::min(pause, kPauseMax);
  }

  void Note(const base::Clock& clock, bool succeeded) {
    if (attempts_.size() == kAttemptsMax) attempts_.erase(attempts_.begin());
    attempts_.push_back(clock.Monotonic());
    ++(succeeded ? successes_ : failures_);
    if (succeeded) last_success_ = clock.Wall();
  }

  size_t successes() const { return successes_; }
  size_t failures() const { return failures_; }
  base::Duration last_success() const { return last_success_; }  // wall clock; 0 if there is none

 private:
  static constexpr base::Duration kRemembered = std::chrono::hours(24);
  static constexpr base::Duration kPauseMin = std::chrono::seconds(2);
  static constexpr base::Duration kPauseMax = std::chrono::minutes(10);
  static constexpr int kWithoutPause = 3;
  static constexpr size_t kAttemptsMax = 16;  // enough to reach kPauseMax

  std::vector<base::Duration> attempts_;
  size_t successes_ = 0;
  size_t failures_ = 0;
  base::Duration last_success_{};
};

}  // namespace repair
