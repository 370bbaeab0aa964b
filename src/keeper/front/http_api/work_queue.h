// Runs blocking work for HTTP requests on a thread of its own. Requests with the same key that are
// waiting together share one run, which begins after the last of them arrived. Thread-safe.
#pragma once

#include <cstddef>
#include <functional>
#include <list>
#include <string>

#include "base/mutex.h"
#include "base/task_queue.h"

namespace http_api {

struct Response {
  int status = 200;
  std::string json;
};

class WorkQueue {
 public:
  static constexpr size_t kWaitingMax = 64;

  struct Item {
    std::string key;
    std::function<Response()> work;
    // Exactly once, on the queue's thread; with nullptr if the work was not done.
    std::function<void(const Response*)> done;
    // Whether the result is still wanted. Called with the queue locked.
    std::function<bool()> wanted;
  };

  // Waits for the work that is running, and does not begin any other.
  ~WorkQueue();

  // False, without a call of `done`, if kWaitingMax items are waiting.
  bool Add(Item item);

 private:
  void Run(const std::string& key);

  base::Mutex mutex_;
  std::list<Item> waiting_ ABSL_GUARDED_BY(mutex_);
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  base::TaskQueue thread_{/*threads=*/1, kWaitingMax};  // one task for each key that is waiting
};

}  // namespace http_api
