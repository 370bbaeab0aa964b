// The CPU time that a thread has used. Unlike elapsed time, it measures what a piece of work costs
// whatever else the host is doing.
#pragma once

#include <pthread.h>

#include <chrono>
#include <ctime>
#include <optional>

#include "base/check.h"
#include "base/clock.h"

namespace base {

// The calling thread's clock, which any thread may read. Needs no system call.
inline clockid_t ThreadCpuClock() {
  clockid_t clock{};
  CHECK_OP(::pthread_getcpuclockid(::pthread_self(), &clock), ==, 0);
  return clock;
}

// Nothing once the clock's thread has ended.
inline std::optional<Duration> CpuTimeOf(clockid_t clock) {
  timespec used{};
  if (::clock_gettime(clock, &used) != 0) return std::nullopt;
  return std::chrono::seconds(used.tv_sec) + std::chrono::nanoseconds(used.tv_nsec);
}

inline Duration ThreadCpuTime() {
  const std::optional<Duration> used = CpuTimeOf(CLOCK_THREAD_CPUTIME_ID);
  CHECK(used.has_value());
  return *used;
}

}  // namespace base
