#include "auth/crypto_pool.h"

#include <utility>

namespace auth {

bool CryptoPool::Post(const std::string& client, size_t bytes, absl::AnyInvocable<void()> task) {
  {
    const std::lock_guard lock(mutex_);
    const size_t limit = queues_.contains(client) ? queue_bytes_max_ / 2 : queue_bytes_max_;
    if (stopping_ || queue_bytes_ + bytes > limit) return false;
    const auto [queue, added] = queues_.try_emplace(client);
    if (added) turns_.push_back(queue);
    queue->second.push_back(
        {.bytes = bytes, .since = base::SystemClock().Monotonic(), .run = std::move(task)});
    queue_bytes_ += bytes;
    while (threads_.size() < thread_count_) threads_.emplace_back([this] { Main(); });
  }
  wake_.notify_one();
  return true;
}

void CryptoPool::Stop() {
  std::vector<std::thread> threads;
  Queues dropped;
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
    threads.swap(threads_);
    turns_.clear();
    dropped.swap(queues_);
  }
  wake_.notify_all();
  for (std::thread& thread : threads) thread.join();
}

void CryptoPool::Main() {
  const base::Clock& clock = base::SystemClock();
  constexpr base::Duration kSkippedTaskMax = std::chrono::milliseconds(1);
  for (bool takes_newest = false;;) {
    Task task;
    {
      std::unique_lock lock(mutex_);
      wake_.wait(lock, [this] { return stopping_ || !turns_.empty(); });
      if (stopping_) return;
      takes_newest &= clock.Monotonic() - turns_.front()->second.front().since >= kBacklogAge;
      task = takes_newest ? TakeNewest() : TakeNext();
    }
    const base::Duration begun = clock.Monotonic();
    task.run();
    takes_newest = !takes_newest && clock.Monotonic() - begun > kSkippedTaskMax;
  }
}

CryptoPool::Task CryptoPool::TakeNewest() {
  const Queues::iterator queue = turns_.back();
  Task task = std::move(queue->second.back());
  queue->second.pop_back();
  queue_bytes_ -= task.bytes;
  if (queue->second.empty()) {
    turns_.pop_back();
    queues_.erase(queue);
  }
  return task;
}

CryptoPool::Task CryptoPool::TakeNext() {
  const Queues::iterator queue = turns_.front();
  turns_.pop_front();
  Task task = std::move(queue->second.front());
  queue->second.pop_front();
  queue_bytes_ -= task.bytes;
  if (queue->second.empty()) {
    queues_.erase(queue);
  } else {
    turns_.push_back(queue);
  }
  return task;
}

}  // namespace auth
