// Event loops. A Loop is one queue of events (sockets, timers, tasks) that one thread at a time
// runs, "the loop thread": its own, a stand-in during StepAside, or a caller of TryRun. Everything
// that lives on it (connections, streams, calls, watchers) is touched by that thread alone. Other
// threads only Post().
//
// One turn of a loop: wait for events, run the ready sockets, the due timers and the posted tasks,
// then run the end-of-turn hooks once. Connections flush their output in such a hook, so all
// answers of one turn leave in one write per connection.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <thread>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "base/clock.h"

namespace net {

using Task = absl::AnyInvocable<void()>;

// Names a timer of one loop; a default-constructed one names none.
struct TimerId {
  uint32_t slot = 0;
  uint32_t generation = 0;  // 0: no timer
};

// What a loop calls for a file descriptor that is ready. Loop thread.
class FdWatcher {
 public:
  virtual void OnFdReady(bool readable, bool writable, bool hung_up) = 0;

 protected:
  ~FdWatcher() = default;
};

// Something that wants to run once at the end of the current turn. Loop thread. The hook must stay
// alive until it ran or was removed with Loop::RemoveTurnEndHook.
class TurnEndHook {
 public:
  virtual void OnTurnEnd() = 0;

 protected:
  ~TurnEndHook() = default;

 private:
  friend class Loop;
  bool queued_ = false;
};

class Loop {
 public:
  // `index` is the loop's number in its pool; services use it to keep state per loop.
  explicit Loop(size_t index = 0);
  ~Loop();
  Loop(const Loop&) = delete;
  Loop& operator=(const Loop&) = delete;

  // --- any thread ---

  // Runs `task` on the loop thread, in the order posted by this thread. Wakes the loop at most once
  // per batch of posts. Tasks that are still queued when the loop ends are destroyed without being
  // run.
  void Post(Task task);
  // Like Post, but false (and the task dropped) when `posted_max` tasks already wait. For producers
  // that outside events drive without a bound of their own.
  bool TryPost(Task task, size_t posted_max = 65536);
  // Post for each, with one lock and one wake-up.
  void PostAll(std::vector<Task> tasks);
  // Has posted tasks run now, even those that StepAside or InlinePosts would hold back.
  void WakeIfPosted();
  // The same for each loop whose tasks this thread holds back: before it blocks.
  static void WakeForHeldPosts();
  // If the loop sleeps, the caller becomes its thread for `work` and the end-of-turn hooks, which
  // saves a wake-up. False, with nothing run, if it is busy. Not from this loop's thread, nor under
  // a lock that code on the loop may take.
  [[nodiscard]] bool TryRun(absl::FunctionRef<void()> work);
  size_t index() const { return index_; }
  // Ends Run() after the current turn.
  void Stop();

  // --- the thread that owns the loop ---

  // Runs turns until Stop().
  void Run();
  // One turn, waiting for an event at most `wait`. For tests that drive a loop by hand.
  void RunOnce(base::Duration wait);
  // Runs `task` once after `delay`. The timer is gone when it fires or is cancelled.
  TimerId RunAfter(base::Duration delay, Task task);
  // Cancels and clears *id; harmless when it names no timer or one that fired.
  void Cancel(TimerId* id);
  // Monotonic time read at the beginning of this turn; costs nothing.
  base::Duration Now() const { return now_; }
  // Queues `hook` to run once at the end of this turn; harmless when already queued.
  void AtTurnEnd(TurnEndHook* hook) {
    if (hook->queued_) return;
    hook->queued_ = true;
    hooks_.push_back(hook);
  }
  void RemoveTurnEndHook(TurnEndHook* hook);
  // Destroys or calls something at the very end of the turn, when none of its functions is on the
  // stack any more.
  void Defer(Task task) { deferred_.push_back(std::move(task)); }
  // Runs `task`, which may block, after this turn on the thread in Run(), but outside of the loop:
  // like any other thread it may only Post. What it posts runs when it ends at the latest. Should
  // anything else want the loop meanwhile, a stand-in thread runs it; so nobody waits for `task`,
  // and where nobody comes, no thread is woken. Tasks left when Run() ends are not run.
  void StepAside(Task task) { aside_tasks_.push_back(std::move(task)); }

  // Watches `fd` (level-triggered). Readable is reported when `read`, writable when `write`;
  // hang-ups always.
  absl::Status AddFd(int fd, FdWatcher* watcher, bool read, bool write);
  void UpdateFd(int fd, FdWatcher* watcher, bool read, bool write);
  // Also drops events of this turn that were already fetched for `watcher`.
  void RemoveFd(int fd, FdWatcher* watcher);

 private:
  friend class InlinePosts;
  struct Timer {
    base::Duration due{};
    Task task;
    uint32_t generation = 1;
    uint32_t heap_position = 0;
  };
  struct Event {
    FdWatcher* watcher;
    uint32_t bits;
  };

  // `turn`, if given, is released while the loop sleeps.
  void Turn(base::Duration wait, std::unique_lock<std::mutex>* turn = nullptr);
  bool PrepareToSleep();
  void RunAside(std::unique_lock<std::mutex>& turn);
  void StandInMain();
  void AlertStandIn(bool on);
  void Wake();
  // With the lock held, after a post: whether the poster has to call Wake().
  bool ClaimWake();
  // Tasks that have not begun at `until` stay posted.
  void RunPosted(base::Duration until = base::Duration::max());
  void RunDueTimers();
  void RunTurnEnd();
  bool TimerLess(uint32_t a, uint32_t b) const { return timers_[a].due < timers_[b].due; }
  void SiftUp(size_t position);
  void SiftDown(size_t position);
  void HeapRemove(size_t position);
  void ReleaseTimer(uint32_t slot);

  const size_t index_;
  int epoll_fd_ = -1;
  int wake_fd_ = -1;
  int alarm_fd_ = -1;  // a timerfd, so that due timers too make epoll_fd_ readable
  base::Duration alarm_at_ = base::Duration::max();
  base::Duration now_{};
  std::atomic<bool> stop_{false};

  std::mutex turn_mutex_;  // its holder is the loop thread
  bool in_run_ = false;
  bool fd_removed_ = false;  // since the loop went to sleep
  std::vector<Task> aside_tasks_;
  std::atomic<bool> aside_{false};  // the thread in Run() has stepped aside
  int stand_in_fd_ = -1;            // an epoll that watches epoll_fd_ while it has
  std::thread stand_in_;            // from the first StepAside on

  std::mutex posted_mutex_;
  std::vector<Task> posted_;   // guarded by posted_mutex_
  bool wake_pending_ = false;  // guarded by posted_mutex_: a wake is on its way, or the loop will
                               // look before it sleeps
  std::vector<Task> running_;  // the batch being run; kept for its capacity

  std::vector<Timer> timers_;          // slots
  std::vector<uint32_t> free_timers_;  // slots not in use
  std::vector<uint32_t> heap_;         // slots in use, a binary heap by due time

  std::vector<TurnEndHook*> hooks_;
  std::vector<TurnEndHook*> running_hooks_;
  std::vector<Task> deferred_;
  std::vector<Event> events_;  // fetched in this turn, those of removed watchers nulled
};

// While one exists, what its thread posts to a sleeping loop does not wake that loop: the
// destructor runs it, as with TryRun and under the same conditions, and leaves to the loop's thread
// what has not begun after a millisecond. For short work, since the tasks wait until then. At most
// one per thread.
class InlinePosts {
 public:
  InlinePosts();
  ~InlinePosts();
  InlinePosts(const InlinePosts&) = delete;
  InlinePosts& operator=(const InlinePosts&) = delete;

 private:
  friend class Loop;
  // False if `loop` has to be woken.
  bool Adopt(Loop& loop);

  std::array<Loop*, 2> loops_{};  // more are served sooner by their own threads
};

// N loops with a thread each. Thread-safe, except Stop and the destructor, which the owner calls
// once from outside of the loops.
class LoopPool {
 public:
  // Starts `count` >= 1 threads named "<name><index>".
  explicit LoopPool(size_t count, const char* name = "io");
  ~LoopPool();
  size_t size() const { return loops_.size(); }
  Loop& at(size_t index) { return *loops_[index]; }
  // Round-robin.
  Loop& Next();
  // Ends all loops and joins their threads. What lives on a loop must have been taken down before.
  void Stop();

 private:
  struct Threads;
  std::vector<std::unique_ptr<Loop>> loops_;
  std::unique_ptr<Threads> threads_;
  std::atomic<size_t> next_{0};
};

// A bounded queue of T from any thread into one loop, drained in batches with one wake a batch.
// Construct and destroy it on the loop thread or while the loop does not run; Push from any thread.
template <typename T>
class Mailbox {
 public:
  // `drain` gets everything queued; it may move the elements out, the vector is cleared after it.
  Mailbox(Loop& loop, size_t items_max, absl::AnyInvocable<void(std::vector<T>&)> drain)
      : state_(std::make_shared<State>(loop, items_max, std::move(drain))) {}
  ~Mailbox() { state_->drain = nullptr; }
  Mailbox(const Mailbox&) = delete;
  Mailbox& operator=(const Mailbox&) = delete;

  // False, with the item dropped, when `items_max` are waiting.
  bool Push(T item) {
    {
      std::lock_guard lock(state_->mutex);
      if (state_->items.size() >= state_->items_max) return false;
      state_->items.push_back(std::move(item));
      if (state_->posted) return true;
      state_->posted = true;
    }
    state_->loop.Post([state = state_] { state->Drain(); });
    return true;
  }

 private:
  struct State {
    State(Loop& l, size_t max, absl::AnyInvocable<void(std::vector<T>&)> d)
        : loop(l), items_max(max), drain(std::move(d)) {}
    void Drain() {
      {
        std::lock_guard lock(mutex);
        posted = false;
        batch.swap(items);
      }
      if (drain) drain(batch);
      batch.clear();
    }
    Loop& loop;
    const size_t items_max;
    absl::AnyInvocable<void(std::vector<T>&)> drain;  // loop thread; empty once the mailbox is gone
    std::vector<T> batch;                             // loop thread
    std::mutex mutex;
    std::vector<T> items;  // guarded by mutex
    bool posted = false;   // guarded by mutex
  };
  std::shared_ptr<State> state_;
};

}  // namespace net
