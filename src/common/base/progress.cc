#include "base/progress.h"

#include <fmt/format.h>
#include <signal.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <thread>
#include <vector>

namespace base {

class ProgressLine {
 public:
  // Never destroyed, because its thread runs until the process ends.
  static ProgressLine& Get() {
    static auto* const line = new ProgressLine();
    return *line;
  }

  void Add(const Progress& step) {
    const std::lock_guard lock(mutex_);
    steps_.push_back(&step);
    if (started_) return;
    started_ = true;
    // Commands choose which of their threads gets a signal.
    sigset_t all;
    sigset_t before;
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, &before);
    std::thread([this] { Run(); }).detach();
    pthread_sigmask(SIG_SETMASK, &before, nullptr);
  }

  void Remove(const Progress& step) {
    const std::lock_guard lock(mutex_);
    std::erase(steps_, &step);
    if (drawn_ == &step) Erase();
  }

  std::unique_lock<std::mutex> Pause() {
    std::unique_lock lock(mutex_);
    Erase();
    return lock;
  }

 private:
  static constexpr Duration kQuietTime = std::chrono::seconds(1);
  static constexpr Duration kDrawInterval = std::chrono::milliseconds(100);
  static constexpr uint64_t kBarCells = 25;

  void Run() {
    while (true) {
      std::this_thread::sleep_for(kDrawInterval);
      const std::lock_guard lock(mutex_);
      const pid_t foreground = ::tcgetpgrp(STDERR_FILENO);
      if (foreground <= 0 || foreground == ::getpgrp()) Draw(SystemClock().Monotonic());
    }
  }

  void Draw(Duration now) {
    for (auto at = steps_.rbegin(); at != steps_.rend(); ++at) {
      const Progress& step = **at;
      const uint64_t total = step.total_bytes_.load(std::memory_order_relaxed);
      // A command of many short calls must not flicker.
      if (now - (total > 0 ? began_ : step.began_) < kQuietTime) continue;
      const auto seconds = std::chrono::duration_cast<std::chrono::seconds>(now - step.began_);
      // The cursor goes back, so that a log line overwrites this one.
      Write(fmt::format("\r\033[K{}{}  {} s\r", step.label_,
                        Bar(step.done_bytes_.load(std::memory_order_relaxed), total),
                        seconds.count()));
      drawn_ = &step;
      return;
    }
  }

  static std::string Bar(uint64_t done, uint64_t total) {
    if (total == 0) return "";
    const uint64_t percent = std::min(done, total) * 100 / total;
    return fmt::format("  [{:.<{}}] {:3}%", std::string(percent * kBarCells / 100, '#'), kBarCells,
                       percent);
  }

  void Erase() {
    if (drawn_ != nullptr) Write("\r\033[K");
    drawn_ = nullptr;
  }

  // A terminal that has gone away must not fail the work.
  static void Write(std::string_view text) {
    [[maybe_unused]] const ssize_t written = ::write(STDERR_FILENO, text.data(), text.size());
  }

  const Duration began_ = SystemClock().Monotonic();
  std::mutex mutex_;  // guards what follows, and the terminal's line
  std::vector<const Progress*> steps_;
  const Progress* drawn_ = nullptr;
  bool started_ = false;
};

namespace {

thread_local bool shows_progress = false;
std::atomic<bool> any_thread_shows_progress = false;

}  // namespace

void ShowProgressOnTerminal() {
  const char* const terminal = std::getenv("TERM");
  shows_progress =
      ::isatty(STDERR_FILENO) == 1 && (terminal == nullptr || std::string_view(terminal) != "dumb");
  any_thread_shows_progress = shows_progress;
}

Progress::Progress(std::string_view label) : shown_(shows_progress) {
  if (!shown_) return;
  label_ = label;
  began_ = SystemClock().Monotonic();
  ProgressLine::Get().Add(*this);
}

Progress::~Progress() {
  if (shown_) ProgressLine::Get().Remove(*this);
}

std::unique_lock<std::mutex> PauseProgress() {
  return any_thread_shows_progress ? ProgressLine::Get().Pause() : std::unique_lock<std::mutex>();
}

}  // namespace base
