#include "http_api/work_queue.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "repository/setup.h"

namespace http_api {

WorkQueue::~WorkQueue() {
  const base::MutexLock lock(mutex_);
  stopping_ = true;
}

bool WorkQueue::Add(Item item) {
  const base::MutexLock lock(mutex_);
  if (waiting_.size() >= kWaitingMax) return false;
  const bool posted = std::any_of(waiting_.begin(), waiting_.end(),
                                  [&](const Item& other) { return other.key == item.key; });
  if (!posted && !thread_.Post([this, key = item.key] { Run(key); })) return false;
  waiting_.push_back(std::move(item));
  return true;
}

void WorkQueue::Run(const std::string& key) {
  // A member on the same machine goes first. This fails only if the priority is lower already.
  repository::StepBack();
  std::list<Item> batch;
  bool runs = false;
  {
    const base::MutexLock lock(mutex_);
    for (auto next = waiting_.begin(); next != waiting_.end();) {
      const auto item = next++;
      if (item->key != key) continue;
      runs = runs || (!stopping_ && item->wanted());
      batch.splice(batch.end(), waiting_, item);
    }
  }
  std::optional<Response> response;
  if (runs) response = batch.front().work();
  for (const Item& item : batch) item.done(response.has_value() ? &*response : nullptr);
}

}  // namespace http_api
