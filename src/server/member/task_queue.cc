#include "member/task_queue.h"

#include <utility>

namespace member {

void TaskQueue::Add(Task task, bool quietly) {
  tasks_.push_back(std::move(task));
  all_quiet_ = all_quiet_ && quietly;
}

void TaskQueue::TakeBatch(base::Duration now, std::vector<Task>* batch) {
  batch->swap(tasks_);  // both keep their capacity
  all_quiet_ = true;
  for (; next_timer() <= now; timers_.erase(timers_.begin()))
    batch->push_back(std::move(timers_.begin()->second));
}

base::Duration TaskQueue::next_timer() const {
  return timers_.empty() ? base::Duration::max() : timers_.begin()->first;
}

void RunTasks(std::vector<TaskQueue::Task>* tasks) {
  for (size_t i = 0; i < tasks->size(); ++i) {
    TaskQueue::Task task = std::move((*tasks)[i]);
    task();
  }
  tasks->clear();
}

}  // namespace member
