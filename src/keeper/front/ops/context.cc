#include "ops/context.h"

namespace ops {

std::vector<Message> Messages::all() const {
  const base::MutexLock lock(mutex_);
  return messages_;
}

void Messages::Add(Message message) {
  const base::MutexLock lock(mutex_);
  if (listener_) listener_(message);
  messages_.push_back(std::move(message));
}

}  // namespace ops
