// The CPU time that the calling thread has used. Unlike a clock, it measures what a piece of work
// costs whatever else the host is doing.
#pragma once

#include <chrono>
#include <ctime>

#include "base/check.h"
#include "base/clock.h"

namespace base {

inline Duration ThreadCpuTime() {
  timespec used{};
  CHECK_OP(::clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used), ==, 0);
  return std::chrono::seconds(used.tv_sec) + std::chrono::nanoseconds(used.tv_nsec);
}

}  // namespace base
