#include "agent/scheduler.h"

#include <utility>

#include "base/check.h"
#include "base/log.h"
#include "repository/setup.h"

namespace agent {

void Scheduler::Add(Job job) {
  const base::Duration due = clock_.Monotonic() + job.first_after;
  const base::MutexLock lock(mutex_);
  Entry& entry = entries_.emplace_back(Entry{.job = std::move(job), .due = due});
  if (running_) entry.thread = std::thread([this, &entry] { Work(entry.job); });
}

void Scheduler::Run() {
  CHECK(threads_);
  {
    const base::MutexLock lock(mutex_);
    running_ = true;
    for (Entry& entry : entries_) entry.thread = std::thread([this, &entry] { Work(entry.job); });
    stopped_.wait(mutex_, [this] { return stopping_.load(); });
  }
  // A step that is still under way may add jobs, which come after it.
  for (size_t i = 0; Entry* entry = EntryAt(i); ++i) entry->thread.join();
}

void Scheduler::Work(const Job& job) {
  if (job.low_priority && !repository::StepBack()) {
    LOG_WARN("cannot lower the priority of a background thread");
  }
  base::Duration pause = job.first_after;
  while (!Sleep(pause)) {
    pause = job.step();
    if (pause == Job::kDone) return;
  }
  if (job.on_stop) job.on_stop();
}

void Scheduler::RunDue() {
  for (size_t i = 0; Entry* entry = EntryAt(i); ++i) {
    if (entry->due == Job::kDone) continue;
    if (stopping_) {
      entry->due = Job::kDone;
      if (entry->job.on_stop) entry->job.on_stop();
    } else if (entry->due <= clock_.Monotonic()) {
      const base::Duration pause = entry->job.step();
      entry->due = pause == Job::kDone ? pause : clock_.Monotonic() + pause;
    }
  }
}

Scheduler::Entry* Scheduler::EntryAt(size_t index) {
  const base::MutexLock lock(mutex_);
  return index < entries_.size() ? &entries_[index] : nullptr;
}

void Scheduler::Stop() {
  const base::MutexLock lock(mutex_);
  stopping_ = true;
  stopped_.notify_all();
}

bool Scheduler::Sleep(base::Duration time) {
  if (!threads_ || time <= base::Duration(0)) return stopping_;
  const base::MutexLock lock(mutex_);
  return stopped_.wait_for(mutex_, time, [this] { return stopping_.load(); });
}

}  // namespace agent
