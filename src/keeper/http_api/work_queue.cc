#include "http_api/work_queue.h"

#include <optional>
#include <utility>

#include "repository/setup.h"

namespace http_api {

WorkQueue::WorkQueue() : thread_([this] { Run(); }) {}

WorkQueue::~WorkQueue() {
  {
    const base::MutexLock lock(mutex_);
    stopping_ = true;
  }
  changed_.notify_all();
  thread_.join();
}

bool WorkQueue::Add(Item item) {
  const base::MutexLock lock(mutex_);
  if (waiting_.size() >= kWaitingMax) return false;
  waiting_.push_back(std::move(item));
  changed_.notify_all();
  return true;
}

void WorkQueue::Run() {
  // A member on the same machine goes first. This fails only if the priority is lower already.
  repository::StepBack();
  const base::MutexLock lock(mutex_);
  while (true) {
    while (!stopping_ && waiting_.empty()) changed_.wait(mutex_);
    if (waiting_.empty()) return;

    std::list<Item> batch;
    const std::string key = waiting_.front().key;
    bool wanted = false;
    for (auto next = waiting_.begin(); next != waiting_.end();) {
      const auto item = next++;
      if (item->key != key) continue;
      wanted = wanted || item->wanted();
      batch.splice(batch.end(), waiting_, item);
    }
    const bool runs = wanted && !stopping_;

    mutex_.unlock();
    std::optional<Response> response;
    if (runs) response = batch.front().work();
    for (const Item& item : batch) item.done(response.has_value() ? &*response : nullptr);
    batch.clear();
    mutex_.lock();
  }
}

}  // namespace http_api
