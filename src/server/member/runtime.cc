#include "member/runtime.h"

#include <condition_variable>
#include <mutex>
#include <thread>
#include <utility>
#include <vector>

#include "member/task_queue.h"

namespace member {
namespace {

// Batches run on its own thread or, while that one sleeps, on the caller of RunIfIdle.
class ThreadExecutor final : public base::Executor {
 public:
  explicit ThreadExecutor(const base::Clock& clock) : clock_(clock) {}

  void Start() {
    thread_ = std::thread([this] { Main(); });
  }

  void Stop(bool drain) {
    {
      const std::lock_guard lock(mutex_);
      stopping_ = true;
      drain_ = drain;
    }
    wake_.notify_one();
    if (thread_.joinable()) thread_.join();

    TaskQueue dropped;  // destroyed after the lock: a task's destructor may post
    const std::lock_guard lock(mutex_);
    std::swap(dropped, queue_);
  }

  void Post(Task task) override { Enqueue(task, /*quietly=*/false); }
  bool PostQuietly(Task task) override { return Enqueue(task, /*quietly=*/true); }

  void PostAt(base::Duration due, Task task) override {
    {
      const std::lock_guard lock(mutex_);
      if (stopping_) return;
      queue_.AddTimer(due, std::move(task));
      if (due >= sleep_until_) return;
    }
    wake_.notify_one();
  }

  void AtBatchEnd(Task task) override { batch_.push_back(std::move(task)); }

  bool RunIfIdle() override {
    std::unique_lock lock(mutex_);
    if (!idle_ || stopping_ || queue_.empty()) return false;
    lent_ = true;
    RunBatch(lock);
    lent_ = false;

    const bool quiet = queue_.quiet();
    const bool more = !queue_.empty();
    idle_ = quiet;
    // Under the lock: once it is released, Stop() may return.
    returned_.notify_one();
    if (!quiet) wake_.notify_one();
    return quiet && more;
  }

 private:
  // Leaves `task` with the caller if it is refused.
  bool Enqueue(Task& task, bool quietly) {
    {
      const std::lock_guard lock(mutex_);
      if (stopping_) return false;
      queue_.Add(std::move(task), quietly);
      if (!idle_) return false;
      if (queue_.quiet()) return queue_.size() == 1;  // the first poster runs the whole batch
      idle_ = false;
    }
    wake_.notify_one();
    return false;
  }

  void RunBatch(std::unique_lock<std::mutex>& lock) {
    idle_ = false;
    queue_.TakeBatch(clock_.Monotonic(), &batch_);
    lock.unlock();
    RunTasks(&batch_);
    lock.lock();
  }

  void Main() {
    std::unique_lock lock(mutex_);
    while (true) {
      returned_.wait(lock, [this] { return !lent_; });
      if (stopping_ && (!drain_ || queue_.empty())) return;

      const base::Duration now = clock_.Monotonic();
      sleep_until_ = queue_.next_timer();
      if (stopping_ || sleep_until_ <= now || (!idle_ && !queue_.empty())) {
        RunBatch(lock);
        continue;
      }

      idle_ = true;
      if (sleep_until_ == base::Duration::max()) {
        wake_.wait(lock);
      } else {
        wake_.wait_for(lock, sleep_until_ - now);
      }
    }
  }

  const base::Clock& clock_;
  std::vector<Task> batch_;  // belongs to whoever runs the batch
  std::thread thread_;

  std::mutex mutex_;  // guards all below
  std::condition_variable wake_;
  std::condition_variable returned_;  // lent_ became false
  TaskQueue queue_;
  base::Duration sleep_until_{};
  bool idle_ = false;  // nobody runs a batch, and the thread was not woken
  bool lent_ = false;  // RunIfIdle runs a batch
  bool stopping_ = false;
  bool drain_ = false;
};

class ThreadRuntime final : public Runtime {
 public:
  explicit ThreadRuntime(const base::Clock& clock)
      : raft_(clock), wal_(clock), apply_(clock), housekeeping_(clock), retries_(clock) {}
  ~ThreadRuntime() override { ThreadRuntime::Stop(); }

  base::Executor& raft() override { return raft_; }
  base::Executor& wal() override { return wal_; }
  base::Executor& apply() override { return apply_; }
  base::Executor& housekeeping() override { return housekeeping_; }
  base::Executor& retries() override { return retries_; }
  int load_threads() const override { return 0; }

  void Start(mvcc::Backend& backend) override {
    backend.Start();
    for (ThreadExecutor* executor : {&apply_, &housekeeping_, &retries_, &wal_, &raft_})
      executor->Start();
  }
  void Stop() override {
    for (ThreadExecutor* executor : {&raft_, &wal_, &retries_, &housekeeping_})
      executor->Stop(/*drain=*/false);
    apply_.Stop(/*drain=*/true);
  }

 private:
  ThreadExecutor raft_;
  ThreadExecutor wal_;
  ThreadExecutor apply_;
  ThreadExecutor housekeeping_;
  ThreadExecutor retries_;
};

}  // namespace

std::unique_ptr<Runtime> NewThreadRuntime(const base::Clock& clock) {
  return std::make_unique<ThreadRuntime>(clock);
}

}  // namespace member
