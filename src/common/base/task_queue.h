// Threads that run tasks in the order of a bounded queue. They start with the first task.
//
// While the queue is backlogged, every second thread takes the newest task instead. Otherwise each
// task would begin just as its client gives up and asks again, and none would ever be served.
// Thread-safe.
#pragma once

#include <condition_variable>
#include <cstddef>
#include <deque>
#include <thread>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "base/clock.h"
#include "base/mutex.h"

namespace base {

class TaskQueue {
 public:
  using Task = absl::AnyInvocable<void()>;
  // The queue is backlogged if its oldest task has waited this long.
  static constexpr Duration kBacklogAge = std::chrono::milliseconds(100);

  TaskQueue(int threads, size_t queue_max) : thread_count_(threads), queue_max_(queue_max) {}
  ~TaskQueue() { Stop(); }

  // False if the queue is full, or after Stop.
  bool Post(Task task);
  // Runs what is queued, then joins. Idempotent. Not from a task.
  void Stop();
  // Stop, but tasks that have not begun are destroyed instead.
  void Abandon();

 private:
  struct Queued {
    Duration since{};
    Task task;
  };

  void Work(bool relieves_backlog);

  const int thread_count_;
  const size_t queue_max_;
  Mutex mutex_;
  std::condition_variable_any wake_;
  std::deque<Queued> queue_ ABSL_GUARDED_BY(mutex_);
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  std::vector<std::thread> threads_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace base
