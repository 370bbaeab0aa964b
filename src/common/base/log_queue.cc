#include "base/log_queue.h"

#include <pthread.h>

#include <chrono>
#include <csignal>
#include <utility>

namespace base {
namespace {

constexpr Duration kWritePatience = std::chrono::milliseconds(50);
constexpr Duration kFlushAllTime = std::chrono::seconds(1);
constexpr Duration kFlushLastTime = std::chrono::seconds(2);

}  // namespace

LogQueue::LogQueue(std::unique_ptr<LogOutput> output, LossNotice notice)
    : output_(std::move(output)), notice_(std::move(notice)) {
  // The thread inherits the mask, so it takes no signal that another one is meant to wait for.
  sigset_t all;
  sigset_t before;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &before);
  thread_ = std::thread([this] { Run(); });
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
  pthread_setname_np(thread_.native_handle(), "log");
}

LogQueue::~LogQueue() {
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
  }
  added_.notify_one();
  thread_.join();
}

bool LogQueue::Idle() const { return lines_.empty() && !writing_; }

bool LogQueue::AwaitIdle(Duration time) {
  const auto deadline = std::chrono::steady_clock::now() + time;
  while (!Idle() && emptied_.wait_until(mutex_, deadline) == std::cv_status::no_timeout) {
  }
  return Idle();
}

void LogQueue::DropOldest(size_t bytes_max) {
  for (; bytes_ > bytes_max && lines_.size() > 1; lines_.pop_front()) {
    bytes_ -= lines_.front().text.size();
    ++lost_;
  }
}

bool LogQueue::Write(std::string_view line, LogLevel level) {
  const MutexLock lock(mutex_);
  const bool behind = !Idle();
  lines_.push_back({std::string(line), level});
  bytes_ += line.size();
  DropOldest(kBytesMax);
  added_.notify_one();
  // Only the output's delay counts, not that of a thread that waits for a CPU.
  while (!behind && !AwaitIdle(kWritePatience) && !writing_) {
  }
  return true;
}

bool LogQueue::Flush() {
  const MutexLock lock(mutex_);
  if (!AwaitIdle(kFlushAllTime)) DropOldest(0);
  return AwaitIdle(kFlushLastTime) && last_was_written_;
}

uint64_t LogQueue::lost_lines() const {
  const MutexLock lock(mutex_);
  return lost_;
}

void LogQueue::Run() {
  const MutexLock lock(mutex_);
  for (;;) {
    while (lines_.empty() && !stopping_) added_.wait(mutex_);
    if (lines_.empty()) return;
    const Line line = std::move(lines_.front());
    lines_.pop_front();
    bytes_ -= line.text.size();
    const uint64_t missed = lost_ - reported_;
    writing_ = true;

    mutex_.unlock();
    const bool noticed = missed > 0 && output_->Write(notice_(missed), LogLevel::kWarn);
    const bool written = output_->Write(line.text, line.level);
    mutex_.lock();

    writing_ = false;
    last_was_written_ = written;
    if (noticed) reported_ += missed;
    if (!written) ++lost_;
    if (lines_.empty()) emptied_.notify_all();
  }
}

}  // namespace base
