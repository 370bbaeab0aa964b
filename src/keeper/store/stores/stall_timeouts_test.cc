#include "stores/stall_timeouts.h"

#include <gtest/gtest.h>

namespace stores {
namespace {

using std::chrono::seconds;

TEST(StallTimeouts, OneRequestThatHangsIsRepeatedAndSlowsNoOther) {
  StallTimeouts timeouts;
  EXPECT_EQ(timeouts.After({.timeout = seconds(5), .ended = seconds(5)}), seconds(20));
  EXPECT_EQ(timeouts.After({.timeout = seconds(20), .ended = seconds(20)}), seconds(60));
  EXPECT_EQ(timeouts.First(seconds(20)), seconds(5));
}

TEST(StallTimeouts, ARefusalIsNoStall) {
  StallTimeouts timeouts;
  EXPECT_EQ(timeouts.After({.timeout = seconds(5), .ended = seconds(1)}), std::nullopt);
  EXPECT_EQ(timeouts.First(seconds(1)), seconds(5));
}

TEST(StallTimeouts, ASlowStoreGetsEachRequestOnceForAMinute) {
  using Attempt = StallTimeouts::Attempt;
  for (const Attempt& slow :
       {Attempt{.timeout = seconds(20), .ended = seconds(6), .responded = true},
        Attempt{.timeout = seconds(60), .ended = seconds(60)}}) {
    StallTimeouts timeouts;
    EXPECT_EQ(timeouts.After(slow), std::nullopt);
    EXPECT_EQ(timeouts.First(slow.ended + seconds(59)), seconds(60));
    EXPECT_EQ(timeouts.First(slow.ended + seconds(60)), seconds(5));
  }
}

}  // namespace
}  // namespace stores
