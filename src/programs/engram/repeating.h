// Repeats work that may block on files, on a thread of its own.
#pragma once

#include <thread>
#include <utility>

#include "absl/functional/any_invocable.h"
#include "base/clock.h"
#include "net/http_client.h"

namespace engram {

class Repeating {
 public:
  // Calls `work` after `pause`, and again after each pause that it returns.
  Repeating(base::Duration pause, absl::AnyInvocable<base::Duration()> work)
      : thread_([this, pause, once = std::move(work)]() mutable {
          while (!stop_.WaitFor(pause)) pause = once();
        }) {}
  // Waits for a call in progress.
  ~Repeating() {
    stop_.Set();
    thread_.join();
  }

 private:
  net::Interrupt stop_;
  std::thread thread_;
};

}  // namespace engram
