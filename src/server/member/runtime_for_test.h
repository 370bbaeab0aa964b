// A runtime without threads: a test or the simulator decides which executor runs its next batch.
// Test code; one thread.
#pragma once

#include <utility>
#include <vector>

#include "base/check.h"
#include "member/runtime.h"
#include "member/task_queue.h"

namespace member {

class ManualExecutor final : public base::Executor {
 public:
  explicit ManualExecutor(const base::Clock& clock) : clock_(clock) {}

  void Post(Task task) override {
    if (!stopped_) queue_.Add(std::move(task), /*quietly=*/false);
  }
  void PostAt(base::Duration due, Task task) override {
    if (!stopped_) queue_.AddTimer(due, std::move(task));
  }
  void AtBatchEnd(Task task) override {
    CHECK(running_);
    batch_.push_back(std::move(task));
  }
  bool PostQuietly(Task task) override {
    if (stopped_) return false;
    queue_.Add(std::move(task), /*quietly=*/true);
    return idle() && queue_.size() == 1;
  }
  bool RunIfIdle() override {
    if (!idle() || queue_.empty()) return false;
    RunBatch();
    return idle() && !queue_.empty();
  }

  void RunBatch() {
    CHECK(!running_);
    running_ = true;
    queue_.TakeBatch(clock_.Monotonic(), &batch_);
    RunTasks(&batch_);
    running_ = false;
  }
  void Drain() {
    while (!queue_.empty()) RunBatch();
  }
  void Stop() {
    stopped_ = true;
    queue_ = {};
  }

  // When RunBatch has something to do; Duration::max() for never.
  base::Duration due() const {
    return queue_.empty() ? queue_.next_timer() : base::Duration::min();
  }
  bool running() const { return running_; }
  // As if its thread were still at work on something: nothing runs inline.
  void set_busy(bool busy) { busy_ = busy; }
  bool busy() const { return busy_; }

 private:
  bool idle() const { return !running_ && !busy_ && queue_.quiet(); }

  const base::Clock& clock_;
  TaskQueue queue_;
  std::vector<Task> batch_;
  bool running_ = false;
  bool busy_ = false;
  bool stopped_ = false;
};

class ManualRuntime final : public Runtime {
 public:
  explicit ManualRuntime(const base::Clock& clock)
      : raft_(clock), wal_(clock), apply_(clock), housekeeping_(clock), retries_(clock) {}

  ManualExecutor& raft() override { return raft_; }
  ManualExecutor& wal() override { return wal_; }
  ManualExecutor& apply() override { return apply_; }
  ManualExecutor& housekeeping() override { return housekeeping_; }
  ManualExecutor& retries() override { return retries_; }
  int load_threads() const override { return 1; }

  void Start(mvcc::Backend& backend) override { backend_ = &backend; }
  void Stop() override {
    for (ManualExecutor* executor : {&raft_, &wal_, &retries_, &housekeeping_}) executor->Stop();
    apply_.Drain();
    apply_.Stop();
    backend_ = nullptr;
  }

  // One batch of the raft loop, and what follows from it. `db_stalls` leaves out the commit.
  void RunOnce(bool db_stalls = false) {
    raft_.RunBatch();
    if (!wal_.busy()) wal_.Drain();
    if (!apply_.busy()) apply_.Drain();
    if (!db_stalls && backend_ != nullptr) backend_->RunOnce();
    if (!housekeeping_.busy()) housekeeping_.RunBatch();
    retries_.RunBatch();
  }

 private:
  ManualExecutor raft_;
  ManualExecutor wal_;
  ManualExecutor apply_;
  ManualExecutor housekeeping_;
  ManualExecutor retries_;
  mvcc::Backend* backend_ = nullptr;
};

}  // namespace member
