#include "base/task_queue.h"

#include <utility>

namespace base {

bool TaskQueue::Post(Task task) {
  {
    const MutexLock lock(mutex_);
    if (stopping_ || queue_.size() >= queue_max_) return false;
    queue_.push_back({.since = SystemClock().Monotonic(), .task = std::move(task)});
    while (std::ssize(threads_) < thread_count_)
      threads_.emplace_back([this, odd = threads_.size() % 2 == 1] { Work(odd); });
  }
  wake_.notify_one();
  return true;
}

void TaskQueue::Stop() {
  std::vector<std::thread> threads;
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
    threads.swap(threads_);
  }
  wake_.notify_all();
  for (std::thread& thread : threads) thread.join();
}

void TaskQueue::Abandon() {
  std::deque<Queued> dropped;  // destroyed without the lock
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
    dropped.swap(queue_);
  }
  dropped.clear();
  Stop();
}

void TaskQueue::Work(bool relieves_backlog) {
  while (true) {
    Task task;
    {
      const MutexLock lock(mutex_);
      while (!stopping_ && queue_.empty()) wake_.wait(mutex_);
      if (queue_.empty()) return;
      if (relieves_backlog && SystemClock().Monotonic() - queue_.front().since >= kBacklogAge) {
        task = std::move(queue_.back().task);
        queue_.pop_back();
      } else {
        task = std::move(queue_.front().task);
        queue_.pop_front();
      }
    }
    task();
  }
}

}  // namespace base
