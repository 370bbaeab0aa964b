#include "base/limit.h"

#include <atomic>

#include "base/clock.h"
#include "base/log.h"

namespace base {
namespace {

struct LimitCount {
  std::atomic<uint64_t> times{0};
  std::atomic<Duration> quiet_until{};
};
std::array<LimitCount, kLimitFlags.size()> limit_counts;

}  // namespace

void LimitReached(Limit limit) {
  const auto index = static_cast<size_t>(limit);
  LimitCount& count = limit_counts[index];
  const uint64_t times = ++count.times;
  const Duration now = SystemClock().Monotonic();
  Duration until = count.quiet_until.load();
  if (now >= until &&
      count.quiet_until.compare_exchange_strong(until, now + std::chrono::minutes(1))) {
    LOG_WARN("a limit was reached", {"flag", kLimitFlags[index]}, {"times", times});
  }
}

uint64_t TimesReached(Limit limit) { return limit_counts[static_cast<size_t>(limit)].times.load(); }

}  // namespace base
