#include "sim/fiber.h"

#include <utility>

#include "base/check.h"

namespace sim {
namespace {

thread_local Fiber* current_fiber = nullptr;

}  // namespace

Fiber& Fiber::Current() { return *current_fiber; }

Fiber::Fiber(World& world, std::function<void()> body)
    : world_(world), thread_([this, run = std::move(body)] {
        current_fiber = this;
        AwaitTurn(/*of_body=*/true);
        if (!cancelled_) run();
        done_ = true;
        GiveTurn(/*to_body=*/false);
      }) {}

Fiber::~Fiber() {
  Cancel();
  thread_.join();
}

Duration Fiber::Due() const {
  if (done_) return kNever;
  return awaited_ == nullptr || (*awaited_)() ? world_.now() : deadline_;
}

void Fiber::Resume() {
  CHECK(!done_);
  GiveTurn(/*to_body=*/true);
  AwaitTurn(/*of_body=*/false);
}

void Fiber::Cancel() {
  cancelled_ = true;
  if (!done_) Resume();
}

bool Fiber::Await(const std::function<bool()>& holds, Duration timeout) {
  if (cancelled_) return false;
  awaited_ = &holds;
  deadline_ = world_.now() + timeout;
  GiveTurn(/*to_body=*/false);
  AwaitTurn(/*of_body=*/true);
  awaited_ = nullptr;
  return !cancelled_ && holds();
}

void Fiber::GiveTurn(bool to_body) {
  const std::lock_guard lock(mutex_);
  body_runs_ = to_body;
  turned_.notify_one();
}

void Fiber::AwaitTurn(bool of_body) {
  std::unique_lock lock(mutex_);
  turned_.wait(lock, [&] { return body_runs_ == of_body; });
}

}  // namespace sim
