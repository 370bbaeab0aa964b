// Runs tasks one at a time: on a thread in production, when the scheduler says so in the simulator.
// The tasks that wait when it gets to work form a batch, together with the timers that are due.
// What they post belongs to the next batch. Once it has stopped, tasks are destroyed without being
// run. Thread-safe unless said.
#pragma once

#include "absl/functional/any_invocable.h"
#include "base/clock.h"

namespace base {

class Executor {
 public:
  using Task = absl::AnyInvocable<void()>;

  virtual ~Executor() = default;

  // Tasks run in the order in which they were posted.
  virtual void Post(Task task) = 0;
  // Runs `task` once the monotonic clock has reached `due`, after the posted tasks of its batch.
  virtual void PostAt(Duration due, Task task) = 0;
  // Runs `task` last in the present batch. Only from one of this executor's tasks.
  virtual void AtBatchEnd(Task task) = 0;

  // Post, for a caller that could run the batch itself and so save two wake-ups. True: nobody was
  // woken, and the caller owes a call of RunIfIdle.
  [[nodiscard]] virtual bool PostQuietly(Task task) = 0;
  // Runs one batch on the calling thread, unless the executor was woken meanwhile. True: more tasks
  // were posted quietly, and the caller owes another call.
  [[nodiscard]] virtual bool RunIfIdle() = 0;
};

}  // namespace base
