#include "net/loop.h"

#include <pthread.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <iterator>
#include <string>
#include <system_error>
#include <thread>

#include "base/check.h"
#include "base/status.h"

namespace net {
namespace {

// Events fetched by one wait. More that are ready come in the next turn, so a turn has an end.
constexpr int kEventsPerTurn = 256;
// The thread has duties of its own, such as reading a leader's heartbeats.
constexpr base::Duration kInlinePostsTimeMax = std::chrono::milliseconds(1);

// The loop that this thread has stepped aside from.
thread_local Loop* t_aside_from = nullptr;
thread_local InlinePosts* t_inline_posts = nullptr;

// For the loop's own descriptors, whose events are those without a watcher.
void Control(int epoll_fd, int operation, int fd, uint32_t events) {
  epoll_event event{.events = events, .data = {.ptr = nullptr}};
  CHECK_OP(::epoll_ctl(epoll_fd, operation, fd, &event), ==, 0);
}

}  // namespace

Loop::Loop(size_t index) : index_(index) {
  epoll_fd_ = ::epoll_create1(EPOLL_CLOEXEC);
  stand_in_fd_ = ::epoll_create1(EPOLL_CLOEXEC);
  wake_fd_ = ::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  alarm_fd_ = ::timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK);
  CHECK_OP(std::min({epoll_fd_, stand_in_fd_, wake_fd_, alarm_fd_}), >=, 0);
  // Edge-triggered, every write or expiry is an event of its own, and nobody has to read a counter.
  Control(epoll_fd_, EPOLL_CTL_ADD, wake_fd_, EPOLLIN | EPOLLET);
  Control(epoll_fd_, EPOLL_CTL_ADD, alarm_fd_, EPOLLIN | EPOLLET);
  Control(stand_in_fd_, EPOLL_CTL_ADD, epoll_fd_, 0);
  now_ = base::SystemClock().Monotonic();
}

Loop::~Loop() {
  // What tasks own may post or defer again while it is destroyed; those go the same way.
  for (;;) {
    std::vector<Task> rest;
    {
      std::lock_guard lock(posted_mutex_);
      rest.swap(posted_);
      wake_pending_ = true;
    }
    for (Task& task : deferred_) rest.push_back(std::move(task));
    deferred_.clear();
    for (Task& task : std::exchange(aside_tasks_, {})) rest.push_back(std::move(task));
    if (rest.empty()) break;
  }
  for (const int fd : {stand_in_fd_, alarm_fd_, wake_fd_, epoll_fd_}) ::close(fd);
}

void Loop::Wake() {
  const uint64_t one = 1;
  ssize_t written = 0;
  do {
    written = ::write(wake_fd_, &one, sizeof one);
  } while (written < 0 && errno == EINTR);
  // EAGAIN means that the counter is at its maximum: the loop is awake already.
}

void Loop::Post(Task task) { TryPost(std::move(task), SIZE_MAX); }

bool Loop::TryPost(Task task, size_t posted_max) {
  bool wake = false;
  {
    std::lock_guard lock(posted_mutex_);
    if (posted_.size() >= posted_max) return false;
    posted_.push_back(std::move(task));
    wake = ClaimWake();
  }
  if (wake) Wake();
  return true;
}

void Loop::PostAll(std::vector<Task> tasks) {
  bool wake = false;
  {
    const std::lock_guard lock(posted_mutex_);
    std::move(tasks.begin(), tasks.end(), std::back_inserter(posted_));
    wake = ClaimWake();
  }
  if (wake) Wake();
}

bool Loop::ClaimWake() {
  if (t_aside_from == this) return false;  // it looks when it is back
  if (!wake_pending_ && t_inline_posts != nullptr && t_inline_posts->Adopt(*this)) return false;
  return !std::exchange(wake_pending_, true);
}

bool Loop::TryRun(absl::FunctionRef<void()> work) {
  const std::unique_lock turn(turn_mutex_, std::try_to_lock);
  if (!turn.owns_lock() || !in_run_) return false;
  now_ = base::SystemClock().Monotonic();
  work();
  RunTurnEnd();
  if (!PrepareToSleep() || (!aside_tasks_.empty() && !aside_.load())) Wake();
  return true;
}

void Loop::WakeIfPosted() {
  {
    const std::lock_guard lock(posted_mutex_);
    if (posted_.empty() || std::exchange(wake_pending_, true)) return;
  }
  Wake();
}

void Loop::WakeForHeldPosts() {
  if (t_aside_from != nullptr) t_aside_from->WakeIfPosted();
  if (t_inline_posts == nullptr) return;
  for (Loop* loop : std::exchange(t_inline_posts->loops_, {})) {
    if (loop != nullptr) loop->WakeIfPosted();
  }
}

InlinePosts::InlinePosts() { CHECK(std::exchange(t_inline_posts, this) == nullptr); }

InlinePosts::~InlinePosts() {
  t_inline_posts = nullptr;
  for (Loop* loop : loops_) {
    if (loop == nullptr) continue;
    if (!loop->TryRun([loop] { loop->RunPosted(loop->now_ + kInlinePostsTimeMax); }))
      loop->WakeIfPosted();
  }
}

bool InlinePosts::Adopt(Loop& loop) {
  for (Loop*& place : loops_) {
    if (place == nullptr) place = &loop;
    if (place == &loop) return true;
  }
  return false;
}

void Loop::Stop() {
  stop_.store(true, std::memory_order_release);
  Wake();
}

void Loop::Run() {
  std::unique_lock turn(turn_mutex_);
  in_run_ = true;
  while (!stop_.load(std::memory_order_acquire)) {
    Turn(aside_tasks_.empty() ? base::Duration::max() : base::Duration::zero(), &turn);
    if (!aside_tasks_.empty()) RunAside(turn);
  }
  in_run_ = false;
  if (!stand_in_.joinable()) return;
  Wake();
  AlertStandIn(true);
  turn.unlock();
  stand_in_.join();
}

void Loop::RunOnce(base::Duration wait) { Turn(wait); }

void Loop::RunAside(std::unique_lock<std::mutex>& turn) {
  if (!stand_in_.joinable()) stand_in_ = std::thread([this] { StandInMain(); });
  std::vector<Task> tasks = std::exchange(aside_tasks_, {});
  if (!PrepareToSleep()) Wake();
  aside_.store(true);
  turn.unlock();
  AlertStandIn(true);

  InlinePosts to_other_loops;
  t_aside_from = this;
  for (Task& task : tasks) task();
  t_aside_from = nullptr;

  aside_.store(false);  // before the lock, or a busy stand-in would never let go of it
  turn.lock();
  AlertStandIn(false);
  now_ = base::SystemClock().Monotonic();
  RunPosted();
  RunTurnEnd();
}

void Loop::StandInMain() {
  while (!stop_.load(std::memory_order_acquire)) {
    epoll_event event;
    CHECK(::epoll_wait(stand_in_fd_, &event, 1, -1) >= 0 || errno == EINTR);
    // A thread that is back sees for itself what is ready.
    if (!aside_.load()) continue;
    const std::lock_guard turn(turn_mutex_);
    if (!aside_.load()) continue;
    do {
      Turn(base::Duration::zero());
    } while (aside_.load() && !PrepareToSleep());
    AlertStandIn(true);
  }
}

// On: the stand-in is woken, once, as soon as anything is ready.
void Loop::AlertStandIn(bool on) {
  Control(stand_in_fd_, EPOLL_CTL_MOD, epoll_fd_, on ? EPOLLIN | EPOLLONESHOT : 0U);
}

// Afterwards whatever wants the loop makes epoll_fd_ readable. False when tasks wait already.
bool Loop::PrepareToSleep() {
  // Most timers are cancelled, so an alarm that is too early stays: it costs one empty turn.
  if (!heap_.empty() && timers_[heap_[0]].due < alarm_at_) {
    alarm_at_ = timers_[heap_[0]].due;
    const base::Duration left = alarm_at_ - base::SystemClock().Monotonic();
    // Rounded up, so that timers close to each other share a turn.
    const int64_t ms = std::chrono::ceil<std::chrono::milliseconds>(left).count();
    itimerspec alarm{.it_value = {.tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1'000'000}};
    if (ms <= 0) alarm.it_value = {.tv_nsec = 1};  // zero would turn it off
    CHECK_OP(::timerfd_settime(alarm_fd_, 0, &alarm, nullptr), ==, 0);
  }
  // Whoever posts from now on finds wake_pending_ false and writes to the eventfd.
  std::lock_guard lock(posted_mutex_);
  wake_pending_ = !posted_.empty();
  return !wake_pending_;
}

void Loop::Turn(base::Duration wait, std::unique_lock<std::mutex>* turn) {
  if (!PrepareToSleep()) wait = base::Duration::zero();
  int timeout_ms = -1;
  if (wait != base::Duration::max()) {
    const auto ms = std::chrono::ceil<std::chrono::milliseconds>(wait).count();
    timeout_ms = static_cast<int>(std::min<int64_t>(ms, 3600 * 1000));
  }
  epoll_event ready[kEventsPerTurn];
  const auto fetch = [&](int ms) {
    const int fetched = ::epoll_wait(epoll_fd_, ready, kEventsPerTurn, ms);
    CHECK(fetched >= 0 || errno == EINTR);
    return fetched;
  };
  const bool release = turn != nullptr && timeout_ms != 0;
  fd_removed_ = false;
  if (release) turn->unlock();
  int count = fetch(timeout_ms);
  if (release) turn->lock();
  // The events may name a watcher that a caller of TryRun has destroyed.
  if (fd_removed_) count = fetch(0);
  now_ = base::SystemClock().Monotonic();
  if (alarm_at_ <= now_) alarm_at_ = base::Duration::max();

  events_.clear();
  for (int i = 0; i < count; ++i) {
    if (ready[i].data.ptr == nullptr) continue;
    events_.push_back({static_cast<FdWatcher*>(ready[i].data.ptr), ready[i].events});
  }
  for (size_t i = 0; i < events_.size(); ++i) {
    const Event event = events_[i];
    if (event.watcher == nullptr) continue;
    events_[i].watcher = nullptr;
    event.watcher->OnFdReady((event.bits & (EPOLLIN | EPOLLRDHUP | EPOLLERR | EPOLLHUP)) != 0,
                             (event.bits & (EPOLLOUT | EPOLLERR)) != 0,
                             (event.bits & (EPOLLERR | EPOLLHUP)) != 0);
  }
  RunDueTimers();
  RunPosted();
  RunTurnEnd();
}

void Loop::RunPosted(base::Duration until) {
  {
    std::lock_guard lock(posted_mutex_);
    running_.swap(posted_);
    // The next turn looks at posted_ before it sleeps, so posts made by the tasks themselves need
    // no wake-up.
    wake_pending_ = true;
  }
  auto next = running_.begin();
  while (next != running_.end()) {
    (*next)();
    *next++ = nullptr;
    if (until != base::Duration::max() && base::SystemClock().Monotonic() >= until) break;
  }
  if (next != running_.end()) {
    const std::lock_guard lock(posted_mutex_);
    posted_.insert(posted_.begin(), std::make_move_iterator(next),
                   std::make_move_iterator(running_.end()));
  }
  running_.clear();
}

void Loop::RunTurnEnd() {
  // A hook may queue hooks and defer tasks again; both belong to this turn. The bound keeps a pair
  // of hooks that queue each other from holding the loop; what is left then runs in the next turn.
  for (int round = 0; round < 8 && (!hooks_.empty() || !deferred_.empty()); ++round) {
    running_hooks_.swap(hooks_);
    for (size_t i = 0; i < running_hooks_.size(); ++i) {
      TurnEndHook* hook = running_hooks_[i];
      if (hook == nullptr) continue;
      running_hooks_[i] = nullptr;
      hook->queued_ = false;
      hook->OnTurnEnd();
    }
    running_hooks_.clear();
    std::vector<Task> tasks;
    tasks.swap(deferred_);
    for (Task& task : tasks) task();
  }
  if (!hooks_.empty() || !deferred_.empty()) Post([] {});
}

void Loop::RemoveTurnEndHook(TurnEndHook* hook) {
  if (!hook->queued_) return;
  hook->queued_ = false;
  for (auto* list : {&hooks_, &running_hooks_}) {
    for (TurnEndHook*& queued : *list) {
      if (queued == hook) queued = nullptr;
    }
  }
}

absl::Status Loop::AddFd(int fd, FdWatcher* watcher, bool read, bool write) {
  epoll_event event{};
  event.events = (read ? EPOLLIN | EPOLLRDHUP : 0U) | (write ? EPOLLOUT : 0U);
  event.data.ptr = watcher;
  if (::epoll_ctl(epoll_fd_, EPOLL_CTL_ADD, fd, &event) != 0) {
    return base::MakeStatus(absl::StatusCode::kResourceExhausted, "epoll_ctl add: {}",
                            std::generic_category().message(errno));
  }
  return absl::OkStatus();
}

void Loop::UpdateFd(int fd, FdWatcher* watcher, bool read, bool write) {
  epoll_event event{};
  event.events = (read ? EPOLLIN | EPOLLRDHUP : 0U) | (write ? EPOLLOUT : 0U);
  event.data.ptr = watcher;
  CHECK_OP(::epoll_ctl(epoll_fd_, EPOLL_CTL_MOD, fd, &event), ==, 0);
}

void Loop::RemoveFd(int fd, FdWatcher* watcher) {
  ::epoll_ctl(epoll_fd_, EPOLL_CTL_DEL, fd, nullptr);
  fd_removed_ = true;
  for (Event& event : events_) {
    if (event.watcher == watcher) event.watcher = nullptr;
  }
}

TimerId Loop::RunAfter(base::Duration delay, Task task) {
  uint32_t slot = 0;
  if (free_timers_.empty()) {
    slot = static_cast<uint32_t>(timers_.size());
    timers_.emplace_back();
  } else {
    slot = free_timers_.back();
    free_timers_.pop_back();
  }
  Timer& timer = timers_[slot];
  const base::Duration now = base::SystemClock().Monotonic();
  timer.due = delay < base::Duration::max() - now ? now + delay : base::Duration::max();
  timer.task = std::move(task);
  heap_.push_back(slot);
  timer.heap_position = static_cast<uint32_t>(heap_.size() - 1);
  SiftUp(heap_.size() - 1);
  return {slot, timer.generation};
}

void Loop::Cancel(TimerId* id) {
  const TimerId gone = *id;
  *id = TimerId{};
  if (gone.generation == 0 || gone.slot >= timers_.size()) return;
  if (timers_[gone.slot].generation != gone.generation) return;
  HeapRemove(timers_[gone.slot].heap_position);
  ReleaseTimer(gone.slot);
}

void Loop::ReleaseTimer(uint32_t slot) {
  Timer& timer = timers_[slot];
  if (++timer.generation == 0) timer.generation = 1;
  Task task = std::move(timer.task);
  timer.task = nullptr;
  free_timers_.push_back(slot);
  // `task` dies here, after the slot is in order: what it owns may use the timers.
}

void Loop::RunDueTimers() {
  // Timers started by these tasks wait for the next turn, even with no delay.
  const base::Duration limit = now_;
  while (!heap_.empty() && timers_[heap_[0]].due <= limit) {
    const uint32_t slot = heap_[0];
    Task task = std::move(timers_[slot].task);
    HeapRemove(0);
    ReleaseTimer(slot);
    task();
  }
}

void Loop::SiftUp(size_t position) {
  while (position > 0) {
    const size_t parent = (position - 1) / 2;
    if (!TimerLess(heap_[position], heap_[parent])) break;
    std::swap(heap_[position], heap_[parent]);
    timers_[heap_[position]].heap_position = static_cast<uint32_t>(position);
    position = parent;
  }
  timers_[heap_[position]].heap_position = static_cast<uint32_t>(position);
}

void Loop::SiftDown(size_t position) {
  for (;;) {
    size_t least = position;
    for (size_t child = 2 * position + 1; child <= 2 * position + 2; ++child) {
      if (child < heap_.size() && TimerLess(heap_[child], heap_[least])) least = child;
    }
    if (least == position) break;
    std::swap(heap_[position], heap_[least]);
    timers_[heap_[position]].heap_position = static_cast<uint32_t>(position);
    position = least;
  }
  timers_[heap_[position]].heap_position = static_cast<uint32_t>(position);
}

void Loop::HeapRemove(size_t position) {
  const uint32_t last = heap_.back();
  heap_.pop_back();
  if (position == heap_.size()) return;
  heap_[position] = last;
  timers_[last].heap_position = static_cast<uint32_t>(position);
  SiftUp(position);
  SiftDown(timers_[last].heap_position);
}

struct LoopPool::Threads {
  std::vector<std::thread> list;
};

LoopPool::LoopPool(size_t count, const char* name) : threads_(std::make_unique<Threads>()) {
  CHECK_OP(count, >=, 1U);
  for (size_t i = 0; i < count; ++i) loops_.push_back(std::make_unique<Loop>(i));
  for (size_t i = 0; i < count; ++i) {
    const std::string thread_name = (name + std::to_string(i)).substr(0, 15);
    threads_->list.emplace_back([loop = loops_[i].get(), thread_name] {
      pthread_setname_np(pthread_self(), thread_name.c_str());
      loop->Run();
    });
  }
}

LoopPool::~LoopPool() { Stop(); }

Loop& LoopPool::Next() {
  return *loops_[next_.fetch_add(1, std::memory_order_relaxed) % loops_.size()];
}

void LoopPool::Stop() {
  for (auto& loop : loops_) loop->Stop();
  for (std::thread& thread : threads_->list) thread.join();
  threads_->list.clear();
}

}  // namespace net
