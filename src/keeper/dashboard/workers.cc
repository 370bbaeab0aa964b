#include "dashboard/workers.h"

#include <chrono>
#include <utility>

namespace dashboard {
namespace {

constexpr size_t kQueueLengthMax = 256;
constexpr std::chrono::seconds kIdleEvery{10};

}  // namespace

Workers::Workers(size_t threads, std::function<void()> idle) : idle_(std::move(idle)) {
  threads_.reserve(threads);
  for (size_t i = 0; i < threads; ++i) threads_.emplace_back([this] { Work(); });
}

bool Workers::TryRun(std::function<void()> job) {
  const base::MutexLock lock(mutex_);
  if (stopping_ || queue_.size() >= kQueueLengthMax) return false;
  queue_.push_back(std::move(job));
  wake_.notify_one();
  return true;
}

void Workers::Stop() {
  {
    const base::MutexLock lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_all();
  for (std::thread& thread : threads_) thread.join();
  threads_.clear();
}

void Workers::Work() {
  while (true) {
    std::function<void()> job = idle_;
    {
      const base::MutexLock lock(mutex_);
      if (!stopping_ && queue_.empty()) wake_.wait_for(mutex_, kIdleEvery);
      if (!queue_.empty()) {
        job = std::move(queue_.front());
        queue_.pop_front();
      } else if (stopping_) {
        return;
      }
    }
    job();
  }
}

}  // namespace dashboard
