// Runs blocking code in the simulated world. It has a thread for its stack, but that thread runs
// only while the caller waits in Resume(), so a seed still gives the same run.
#pragma once

#include <condition_variable>
#include <functional>
#include <mutex>
#include <thread>

#include "sim/world.h"

namespace sim {

class Fiber {
 public:
  // `body` begins at the first Resume().
  Fiber(World& world, std::function<void()> body);
  ~Fiber();

  // When Resume() should be called.
  Duration Due() const;
  void Resume();
  // Runs `body` to its end; from now on Await() fails at once.
  void Cancel();
  bool done() const { return done_; }
  bool cancelled() const { return cancelled_; }

  // For `body`: its fiber.
  static Fiber& Current();
  // For `body`: lets the world run until `holds`. False after `timeout`, or if cancelled.
  bool Await(const std::function<bool()>& holds, Duration timeout);

 private:
  void GiveTurn(bool to_body);
  void AwaitTurn(bool of_body);

  World& world_;
  const std::function<bool()>* awaited_ = nullptr;
  Duration deadline_{};
  bool cancelled_ = false;
  bool done_ = false;
  std::mutex mutex_;
  std::condition_variable turned_;
  bool body_runs_ = false;  // guarded by mutex_; the rest belongs to whoever has the turn
  std::thread thread_;
};

}  // namespace sim
