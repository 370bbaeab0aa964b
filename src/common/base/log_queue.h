// Keeps an output that blocks from stopping a server (docs/decisions/0025). Thread-safe.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <thread>

#include "base/clock.h"
#include "base/log_output.h"

namespace base {

// Puts a LogQueue before each output of the process's log. Call it once, after ConfigureLog.
void QueueLogOutputs();
// Flushes those queues. A line of level fatal and exit() do that by themselves.
void FlushLog();
// Lines that were dropped from a queue, or that an output refused.
uint64_t LostLogLines();

// Writes to an output on a thread of its own. Write waits briefly for that, so that a line is out
// when the caller goes on, but not while the output is behind. Then lines queue up, and beyond
// kBytesMax the oldest are dropped.
class LogQueue final : public LogOutput {
 public:
  static constexpr size_t kBytesMax = 1 << 20;
  // Renders the line that tells the output how many it has missed.
  using LossNotice = std::function<std::string(uint64_t lines)>;

  LogQueue(std::unique_ptr<LogOutput> output, LossNotice notice);
  // Waits for the output.
  ~LogQueue() override;

  bool Write(std::string_view line, LogLevel level) override;
  // Waits a second for all lines, then two more for the last one alone. Returns whether the output
  // has taken the last line.
  bool Flush();
  uint64_t lost_lines() const;

 private:
  struct Line {
    std::string text;
    LogLevel level;
  };

  void Run();
  // With mutex_ held.
  void DropOldest(size_t bytes_max);  // never the newest line
  bool Idle() const;
  bool AwaitIdle(std::unique_lock<std::mutex>& lock, Duration time);

  const std::unique_ptr<LogOutput> output_;
  const LossNotice notice_;
  // A thread that is woken while a lock is held blocks on it at once, which costs two more thread
  // switches. So these are notified without one, which std::condition_variable_any cannot do.
  std::condition_variable added_;
  std::condition_variable emptied_;
  mutable std::mutex mutex_;  // guards what follows
  std::deque<Line> lines_;
  size_t bytes_ = 0;  // of lines_
  bool writing_ = false;
  bool last_was_written_ = true;
  uint64_t lost_ = 0;
  uint64_t reported_ = 0;  // of lost_
  bool stopping_ = false;
  std::thread thread_;
};

}  // namespace base
