#include "member/runtime.h"

#include <condition_variable>
#include <deque>
#include <mutex>
#include <thread>
#include <utility>
#include <vector>

#include "member/errors.h"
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

// Transport::Ask blocks, so each running call has a thread. They are started as they are needed.
class CallPool {
 public:
  explicit CallPool(const base::Clock& clock) : clock_(clock) {}

  void Add(peer::Transport& transport, PeerCall call) {
    std::unique_lock lock(mutex_);
    if (stopping_ || queue_.size() >= kQueuedCallsMax) {
      const absl::Status refusal = stopping_ ? StoppedError() : TooManyRequestsError();
      lock.unlock();
      return call.done(refusal);
    }
    queue_.emplace_back(&transport, std::move(call));
    if (queue_.size() > idle_threads_ && threads_.size() < kThreadsMax)
      threads_.emplace_back([this] { Main(); });
    wake_.notify_one();
  }

  void Stop() {
    decltype(queue_) dropped;
    std::vector<std::thread> threads;
    {
      const std::lock_guard lock(mutex_);
      stopping_ = true;
      dropped.swap(queue_);
      threads.swap(threads_);
    }
    wake_.notify_all();
    for (std::thread& thread : threads) thread.join();
    for (auto& [transport, call] : dropped) call.done(StoppedError());
  }

 private:
  static constexpr size_t kThreadsMax = 16;
  static constexpr size_t kQueuedCallsMax = 4096;  // of some 300 bytes each

  void Main() {
    while (true) {
      std::unique_lock lock(mutex_);
      ++idle_threads_;
      wake_.wait(lock, [this] { return stopping_ || !queue_.empty(); });
      --idle_threads_;
      if (stopping_) return;
      auto [transport, call] = std::move(queue_.front());
      queue_.pop_front();
      lock.unlock();

      const base::Duration left = call.deadline - clock_.Monotonic();
      if (left > base::Duration::zero()) {
        call.done(transport->Ask(call.url, call.request, left));
      } else {
        call.done(TimeoutError());
      }
    }
  }

  const base::Clock& clock_;
  std::mutex mutex_;  // guards all below
  std::condition_variable wake_;
  std::deque<std::pair<peer::Transport*, PeerCall>> queue_;
  std::vector<std::thread> threads_;
  size_t idle_threads_ = 0;
  bool stopping_ = false;
};

class ThreadRuntime final : public Runtime {
 public:
  explicit ThreadRuntime(const base::Clock& clock)
      : raft_(clock), apply_(clock), housekeeping_(clock), retries_(clock), calls_(clock) {}
  ~ThreadRuntime() override { ThreadRuntime::Stop(); }

  base::Executor& raft() override { return raft_; }
  base::Executor& apply() override { return apply_; }
  base::Executor& housekeeping() override { return housekeeping_; }
  base::Executor& retries() override { return retries_; }
  void Call(peer::Transport& transport, PeerCall call) override {
    calls_.Add(transport, std::move(call));
  }
  int load_threads() const override { return 0; }

  void Start(mvcc::Backend& backend) override {
    backend.Start();
    for (ThreadExecutor* executor : {&apply_, &housekeeping_, &retries_, &raft_}) executor->Start();
  }
  void Stop() override {
    for (ThreadExecutor* executor : {&raft_, &retries_, &housekeeping_})
      executor->Stop(/*drain=*/false);
    calls_.Stop();
    apply_.Stop(/*drain=*/true);
  }

 private:
  ThreadExecutor raft_;
  ThreadExecutor apply_;
  ThreadExecutor housekeeping_;
  ThreadExecutor retries_;
  CallPool calls_;
};

}  // namespace

std::unique_ptr<Runtime> NewThreadRuntime(const base::Clock& clock) {
  return std::make_unique<ThreadRuntime>(clock);
}

}  // namespace member
