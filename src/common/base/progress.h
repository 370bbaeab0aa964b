// A restore of gigabytes that prints nothing for a minute looks hung, and the work is done several
// layers below the command. So long steps announce themselves wherever they are:
//
//   Progress progress("fetching");
//   progress.At(done_bytes, total_bytes);
//
// A command-line tool then shows the innermost step on one line of its terminal, from the second
// second on, and erases it afterwards. Everywhere else a step costs nothing. Thread-safe.
#pragma once

#include <atomic>
#include <cstdint>
#include <mutex>
#include <string>
#include <string_view>

#include "base/clock.h"

namespace base {

// From now on the steps that the calling thread begins are shown, if standard error is a terminal.
void ShowProgressOnTerminal();

// No prompt may be open while one exists.
class Progress {
 public:
  explicit Progress(std::string_view label);
  ~Progress();
  Progress(const Progress&) = delete;
  Progress& operator=(const Progress&) = delete;

  // Without it, only the time is shown.
  void At(uint64_t done_bytes, uint64_t total_bytes) {
    done_bytes_.store(done_bytes, std::memory_order_relaxed);
    total_bytes_.store(total_bytes, std::memory_order_relaxed);
  }

 private:
  friend class ProgressLine;

  const bool shown_;
  std::string label_;
  Duration began_{0};
  std::atomic<uint64_t> done_bytes_ = 0;
  std::atomic<uint64_t> total_bytes_ = 0;
};

// Erases the line, and keeps it away for as long as the result lives. For printing within a step.
[[nodiscard]] std::unique_lock<std::mutex> PauseProgress();

}  // namespace base
