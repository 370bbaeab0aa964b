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
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  added_.notify_one();
  thread_.join();
}

bool LogQueue::Idle() const { return lines_.empty() && !writing_; }

bool LogQueue::AwaitIdle(std::unique_lock<std::mutex>& lock, Duration time) {
  return emptied_.wait_for(lock, time, [this] { return Idle(); });
}

void LogQueue::DropOldest(size_t bytes_max) {
  for (; bytes_ > bytes_max && lines_.size() > 1; lines_.pop_front()) {
    bytes_ -= lines_.front().text.size();
    ++lost_;
  }
}

bool LogQueue::Write(std::string_view line, LogLevel level) {
  std::unique_lock lock(mutex_);
  const bool behind = !Idle();
  lines_.push_back({std::string(line), level});
  bytes_ += line.size();
  DropOldest(kBytesMax);
  lock.unlock();
  added_.notify_one();
  lock.lock();
  // Only the output's delay counts, not that of a thread that waits for a CPU.
  while (!behind && !AwaitIdle(lock, kWritePatience) && !writing_) {
  }
  return true;
}

bool LogQueue::Flush() {
  std::unique_lock lock(mutex_);
  if (!AwaitIdle(lock, kFlushAllTime)) DropOldest(0);
  return AwaitIdle(lock, kFlushLastTime) && last_was_written_;
}

uint64_t LogQueue::lost_lines() const {
  const std::lock_guard lock(mutex_);
  return lost_;
}

void LogQueue::Run() {
  std::unique_lock lock(mutex_);
  for (;;) {
    while (lines_.empty() && !stopping_) added_.wait(lock);
    if (lines_.empty()) return;
    const Line line = std::move(lines_.front());
    lines_.pop_front();
    bytes_ -= line.text.size();
    const uint64_t missed = lost_ - reported_;
    writing_ = true;

    lock.unlock();
    const bool noticed = missed > 0 && output_->Write(notice_(missed), LogLevel::kWarn);
    const bool written = output_->Write(line.text, line.level);
    lock.lock();

    writing_ = false;
    last_was_written_ = written;
    if (noticed) reported_ += missed;
    if (!written) ++lost_;
    if (!lines_.empty()) continue;
    lock.unlock();
    emptied_.notify_all();
    lock.lock();
  }
}

}  // namespace base
