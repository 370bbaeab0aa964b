// Runs jobs. A job is a step function that does what is due and returns the time until its next
// step. Run() gives each job a thread, so that a slow store or snapshot delays no other job;
// RunDue() runs the same steps on the caller's thread, for a clock that a test turns. Thread-safe.
#pragma once

#include <atomic>
#include <condition_variable>
#include <deque>
#include <functional>
#include <thread>

#include "base/clock.h"
#include "base/mutex.h"

namespace agent {

struct Job {
  // Returned by a step that is the job's last.
  static constexpr base::Duration kDone = base::Duration::max();

  std::function<base::Duration()> step;
  base::Duration first_after{0};
  // Its thread, and those that it starts, yield the CPU to members on the same machine.
  bool low_priority = false;
  // Called once after Stop(), on the job's thread.
  std::function<void()> on_stop = {};
};

class Scheduler {
 public:
  // Without `threads` nobody else could act meanwhile, so Sleep() does not wait.
  Scheduler(const base::Clock& clock, bool threads) : clock_(clock), threads_(threads) {}

  // At any time, also from a step.
  void Add(Job job);

  // Returns after Stop(), once every job has ended. Requires `threads`.
  void Run();
  // One step of each job that is due, in the order in which they were added. After Stop() it calls
  // their `on_stop` instead. Never beside Run() or itself.
  void RunDue();
  void Stop();

  // For a step that has to wait. True when Stop() was called, before or meanwhile.
  bool Sleep(base::Duration time);
  const std::atomic<bool>& stopping() const { return stopping_; }

 private:
  struct Entry {
    Job job;
    base::Duration due{0};  // for RunDue, by the steady clock
    std::thread thread;
  };
  void Work(const Job& job);
  // Null past the last one.
  Entry* EntryAt(size_t index);

  const base::Clock& clock_;
  const bool threads_;
  std::atomic<bool> stopping_ = false;  // set under mutex_
  base::Mutex mutex_;
  std::condition_variable_any stopped_;
  std::deque<Entry> entries_ ABSL_GUARDED_BY(mutex_);  // never removed, so addresses are stable
  bool running_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace agent
