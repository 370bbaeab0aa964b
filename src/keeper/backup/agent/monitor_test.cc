#include "agent/monitor.h"

#include "base/testing.h"

namespace agent {
namespace {

using std::chrono::hours;
using std::chrono::minutes;
using std::chrono::seconds;

TEST(PauseAfterReading, OneSlowReadingDoesNotHideAnEventForMinutes) {
  for (const bool settled : {false, true}) {
    EXPECT_EQ(PauseAfterReading(seconds(14), settled, seconds(-30)), seconds(14));
    EXPECT_EQ(PauseAfterReading(seconds(14), settled, seconds(40)), seconds(40));
  }
}

TEST(PauseAfterReading, AFastBucketIsNotReadMoreOftenThanSnapshotsAreTaken) {
  const auto pause = [](bool remote, base::Duration full_every) {
    const base::Duration cost =
        CostOfReading(seconds(0), {.full_every = full_every}, {.stores = {{.remote = remote}}});
    return PauseAfterReading(cost, true, hours(1));
  };
  EXPECT_EQ(pause(true, minutes(5)), minutes(5));
  EXPECT_EQ(pause(true, hours(24)), minutes(15));
  EXPECT_EQ(pause(false, minutes(5)), seconds(10));
}

TEST(PauseAfterReading, FollowsTheCostWhileNothingHappens) {
  EXPECT_EQ(PauseAfterReading(seconds(3), false, hours(1)), minutes(1));
  EXPECT_EQ(PauseAfterReading(seconds(3), true, hours(1)), minutes(10));
  EXPECT_EQ(PauseAfterReading(minutes(1), true, hours(1)), minutes(15));
  EXPECT_EQ(PauseAfterReading(seconds(0), false, seconds(0)), seconds(2));
}

}  // namespace
}  // namespace agent
