// The tasks and timers of one base::Executor, and the rule for when it must be woken. Production
// and simulation share it, so that both form the same batches. Not thread-safe.
#pragma once

#include <cstddef>
#include <map>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"

namespace member {

class TaskQueue {
 public:
  using Task = base::Executor::Task;

  void Add(Task task, bool quietly);
  void AddTimer(base::Duration due, Task task) { timers_.emplace(due, std::move(task)); }
  // Moves the tasks, then the timers that are due, into `batch`, which must be empty.
  void TakeBatch(base::Duration now, std::vector<Task>* batch);

  size_t size() const { return tasks_.size(); }
  bool empty() const { return tasks_.empty(); }
  // Whether the tasks can be left to a quiet poster. More work is worth a wake-up: network, WAL and
  // store then run in parallel.
  bool quiet() const { return all_quiet_ && tasks_.size() <= kQuietTasksMax; }
  // Duration::max() without timers.
  base::Duration next_timer() const;

 private:
  static constexpr size_t kQuietTasksMax = 16;

  std::vector<Task> tasks_;
  bool all_quiet_ = true;
  std::multimap<base::Duration, Task> timers_;
};

// Runs and removes `tasks`, including those that they append.
void RunTasks(std::vector<TaskQueue::Task>* tasks);

}  // namespace member
