#include "agent/work_sharing.h"

#include "base/testing.h"

namespace agent {
namespace {

TEST(IntervalForBacklog, GrowsOnlyWhileNoBucketKeepsUp) {
  const base::Duration every = std::chrono::milliseconds(500);
  const depot::StoreState disk, current{.remote = true, .segments_waiting = 2};
  const depot::StoreState lagging{.remote = true, .segments_waiting = 40},
      away{.remote = true, .segments_waiting = 9000};
  EXPECT_EQ(IntervalForBacklog(every, {away, current}), every);
  EXPECT_EQ(IntervalForBacklog(every, {disk, lagging}), 3 * every);
  EXPECT_EQ(IntervalForBacklog(every, {away}), kLongSegmentInterval);
  EXPECT_EQ(IntervalForBacklog(20 * every, {away}), 20 * every);
}

}  // namespace
}  // namespace agent
