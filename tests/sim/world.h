// Simulated time and the scheduler: it decides what runs next, from one seed. One thread.
#pragma once

#include <fmt/format.h>

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "base/clock.h"
#include "base/random.h"
#include "sim/counters.h"

namespace sim {

using base::Duration;
using std::chrono::microseconds;
using std::chrono::milliseconds;
using std::chrono::seconds;

inline constexpr Duration kNever = Duration::max();

// Something with work of its own: a machine.
class Actor {
 public:
  // When Run() should be called; kNever if there is nothing to do.
  virtual Duration Due() = 0;
  virtual void Run() = 0;

 protected:
  ~Actor() = default;
};

class World {
 public:
  World(uint64_t seed, bool trace) : random_(seed), trace_(trace) {}

  Duration now() const { return now_; }
  // `actor` outlives the last RunFor.
  void Add(Actor& actor) { actors_.push_back(&actor); }
  void After(Duration delay, absl::AnyInvocable<void()> event);
  // An actor may call this too, to wait for its disk: all others go on meanwhile.
  void RunFor(Duration duration);
  // False if `holds` is still false after `timeout`.
  bool RunUntil(const std::function<bool()>& holds, Duration timeout);

  // Draw once per expression: the order of evaluation differs between compilers.
  base::Random& random() { return random_; }
  uint64_t Below(uint64_t bound) { return random_.Below(bound); }
  bool OneIn(uint64_t n) { return random_.OneIn(n); }
  Duration Between(Duration low, Duration high);

  // The first violation ends the run.
  template <typename... Args>
  void Fail(fmt::format_string<Args...> format, Args&&... args) {
    if (failed()) return;
    failure_ = Stamped(fmt::format(format, std::forward<Args>(args)...));
  }
  bool failed() const { return !failure_.empty(); }
  const std::string& failure() const { return failure_; }

  template <typename... Args>
  void Trace(fmt::format_string<Args...> format, Args&&... args) {
    if (trace_)
      fmt::print(stderr, "{}\n", Stamped(fmt::format(format, std::forward<Args>(args)...)));
  }
  void Note(Count count, uint64_t times = 1) { counters_[count] += times; }
  Counters& counters() { return counters_; }
  // The digest is the same for every run of a seed.
  void Mix(uint64_t value);
  uint64_t digest() const { return digest_; }

 private:
  std::string Stamped(const std::string& text) const;

  base::SeededRandom random_;
  const bool trace_;
  Duration now_{};
  std::multimap<Duration, absl::AnyInvocable<void()>> events_;
  std::vector<Actor*> actors_;
  std::string failure_;
  Counters counters_;
  uint64_t digest_ = 0;
};

// A machine's clock: it has its own origin and runs up to 1 % fast or slow.
class MachineClock final : public base::Clock {
 public:
  explicit MachineClock(World& world);

  Duration Monotonic() const override { return origin_ + world_.now() * per_mille_ / 1000; }
  Duration Wall() const override { return Monotonic() + seconds(1'700'000'000); }
  // The world's time at which this clock reaches `local`; now, if it has.
  Duration When(Duration local) const;

 private:
  const World& world_;
  const Duration origin_;
  const int64_t per_mille_;
};

}  // namespace sim
