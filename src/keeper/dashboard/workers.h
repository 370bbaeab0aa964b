// A few threads with a bounded queue. Thread-safe.
#pragma once

#include <condition_variable>
#include <cstddef>
#include <deque>
#include <functional>
#include <thread>
#include <vector>

#include "base/mutex.h"

namespace dashboard {

class Workers {
 public:
  // `idle` is called now and then by a thread that has nothing to do.
  Workers(size_t threads, std::function<void()> idle);
  ~Workers() { Stop(); }

  // False if the queue is full, or after Stop.
  bool TryRun(std::function<void()> job);
  // Runs what is queued, and joins. Only the owner calls it.
  void Stop();

 private:
  void Work();

  const std::function<void()> idle_;
  base::Mutex mutex_;
  std::condition_variable_any wake_;
  std::deque<std::function<void()>> queue_ ABSL_GUARDED_BY(mutex_);
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  std::vector<std::thread> threads_;
};

}  // namespace dashboard
