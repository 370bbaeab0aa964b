// Threads for password hashes and signatures, which any stranger can ask for. They are few, so that
// the other cores stay free, and clients take turns, so that one client's backlog delays another by
// one task. In a backlog, every second piece of work is the newest: in order, each would begin just
// as its client gives up and logs in again. The threads start with the first task. Thread-safe.
#pragma once

#include <condition_variable>
#include <cstddef>
#include <deque>
#include <list>
#include <map>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "base/clock.h"

namespace auth {

class CryptoPool {
 public:
  // There is a backlog if the next task has waited this long.
  static constexpr base::Duration kBacklogAge = std::chrono::milliseconds(500);

  // The second half of `queue_bytes_max` is kept for clients that have no task waiting.
  CryptoPool(size_t threads, size_t queue_bytes_max)
      : thread_count_(threads), queue_bytes_max_(queue_bytes_max) {}
  ~CryptoPool() { Stop(); }

  // `bytes` is the memory that the task keeps alive. False if the queue is full, or after Stop().
  bool Post(const std::string& client, size_t bytes, absl::AnyInvocable<void()> task);
  // Waits for the running tasks and drops the queued ones. Idempotent.
  void Stop();

 private:
  struct Task {
    size_t bytes = 0;
    base::Duration since{};
    absl::AnyInvocable<void()> run;
  };
  using Queues = std::map<std::string, std::list<Task>>;

  void Main();
  // With mutex_ held, and a task waiting.
  Task TakeNext();
  Task TakeNewest();

  const size_t thread_count_;
  const size_t queue_bytes_max_;
  std::mutex mutex_;  // guards the rest
  std::condition_variable wake_;
  Queues queues_;                       // by client; none is empty
  std::deque<Queues::iterator> turns_;  // each of queues_ once
  size_t queue_bytes_ = 0;
  bool stopping_ = false;
  std::vector<std::thread> threads_;
};

}  // namespace auth
