#include "base/task_queue.h"

#include <utility>

namespace base {

bool TaskQueue::Post(Task task) {
  {
    const MutexLock lock(mutex_);
    if (stopping_ || queue_.size() >= queue_max_) return false;
    queue_.push_back(std::move(task));
    while (std::ssize(threads_) < thread_count_) threads_.emplace_back([this] { Work(); });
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
  std::deque<Task> dropped;  // destroyed without the lock
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
    dropped.swap(queue_);
  }
  dropped.clear();
  Stop();
}

void TaskQueue::Work() {
  while (true) {
    Task task;
    {
      const MutexLock lock(mutex_);
      while (!stopping_ && queue_.empty()) wake_.wait(mutex_);
      if (queue_.empty()) return;
      task = std::move(queue_.front());
      queue_.pop_front();
    }
    task();
  }
}

}  // namespace base
