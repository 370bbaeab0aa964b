#include "maintenance/clock_watch.h"

#include "base/testing.h"

namespace maintenance {
namespace {

using std::chrono::hours;
using std::chrono::minutes;
using std::chrono::seconds;
using testing::HasSubstr;

// Two clocks that are turned one by one.
class TwoClocks final : public base::Clock {
 public:
  base::Duration Monotonic() const override { return steady_; }
  base::Duration Wall() const override { return wall_; }
  void Pass(base::Duration time) {
    steady_ += time;
    wall_ += time;
  }
  void Set(base::Duration by) { wall_ += by; }

 private:
  base::Duration steady_ = hours(1);
  base::Duration wall_ = hours(500'000);
};

constexpr base::Duration kWindow = hours(24 * 7);

class ClockWatchTest : public testing::Test {
 protected:
  ClockWatchTest() { watch_.GoOn({}); }
  base::Duration Ahead() {
    watch_.Look();
    return watch_.state().ahead;
  }
  TwoClocks clock_;
  ClockWatch watch_{clock_, "prod", kWindow};
};

TEST_F(ClockWatchTest, TimeThatPassesIsNoStep) {
  for (int i = 0; i < 100; ++i) {
    clock_.Pass(hours(3));
    clock_.Set(seconds(i % 2 == 0 ? 20 : -25));  // steered
    EXPECT_EQ(Ahead(), base::Duration(0));
  }
  EXPECT_EQ(watch_.steps(), 0u);
}

TEST_F(ClockWatchTest, AClockSetAheadIsDoubtedUntilItIsSetBack) {
  clock_.Set(hours(24));
  EXPECT_EQ(Ahead(), hours(24));
  clock_.Pass(hours(5));
  clock_.Set(-hours(1));
  EXPECT_EQ(Ahead(), hours(23));
  clock_.Set(-hours(23));
  EXPECT_EQ(Ahead(), base::Duration(0));
  EXPECT_EQ(watch_.steps(), 3u);
}

TEST_F(ClockWatchTest, NothingIsForgottenByARestart) {
  clock_.Set(hours(9000));
  watch_.Look();
  clock_.Pass(minutes(1));
  watch_.Look();
  ClockWatch next(clock_, "prod", kWindow);
  next.GoOn(watch_.state());
  EXPECT_EQ(next.state().ahead, hours(9000));
  clock_.Set(-hours(9000));
  next.Look();
  EXPECT_EQ(next.state().ahead, base::Duration(0));
}

TEST_F(ClockWatchTest, AKeeperThatStoodStillForAMonthIsNotStuck) {
  watch_.Look();
  const ClockState remembered = watch_.state();
  clock_.Pass(hours(24 * 30));
  ClockWatch next(clock_, "prod", kWindow);
  next.GoOn(remembered);
  EXPECT_EQ(next.state().ahead, hours(24 * 30));
  clock_.Pass(kWindow - seconds(1));
  next.Look();
  EXPECT_EQ(next.state().ahead, hours(24 * 30));
  clock_.Pass(seconds(1));
  next.Look();
  EXPECT_EQ(next.state().ahead, base::Duration(0));
}

// Returns the state after so many days, on each of which the host is first off and then on.
ClockState AfterDays(TwoClocks& clock, ClockState state, int days, base::Duration off,
                     base::Duration on) {
  for (int day = 0; day < days; ++day) {
    clock.Pass(off);
    ClockWatch watch(clock, "prod", kWindow);
    watch.GoOn(state);
    clock.Pass(on);
    watch.Look();
    state = watch.state();
  }
  return state;
}

TEST_F(ClockWatchTest, OnAHostThatIsOffEveryNightRetentionLagsByAWindowOfRunningTime) {
  ClockState state = AfterDays(clock_, watch_.state(), 13, hours(12), hours(12));
  EXPECT_EQ(TrustedTime(state, clock_.Wall()), std::nullopt);
  for (int day = 0; day < 30; ++day) {
    state = AfterDays(clock_, state, 1, hours(12), hours(12));
    EXPECT_EQ(TrustedTime(state, clock_.Wall()), clock_.Wall() - hours(13 * 24));
    EXPECT_EQ(state.ahead, hours(13 * 12));
    EXPECT_TRUE(state.while_away);
  }
  state = AfterDays(clock_, state, 1, hours(0), kWindow);
  EXPECT_EQ(TrustedTime(state, clock_.Wall()), clock_.Wall());
}

TEST_F(ClockWatchTest, AJumpAmongTheNightsGetsItsWholeWait) {
  ClockState state = AfterDays(clock_, watch_.state(), 20, hours(12), hours(12));
  const catalog::Time before = clock_.Wall();
  ClockWatch next(clock_, "prod", kWindow);
  next.GoOn(state);
  clock_.Set(hours(9000));
  next.Look();
  state = AfterDays(clock_, next.state(), 13, hours(12), hours(12));
  EXPECT_EQ(TrustedTime(state, clock_.Wall()), before);
  EXPECT_FALSE(state.while_away);
  state = AfterDays(clock_, state, 1, hours(12), hours(12));
  EXPECT_GT(TrustedTime(state, clock_.Wall()), before + hours(9000));
  EXPECT_TRUE(state.while_away);
}

TEST_F(ClockWatchTest, AStepBackUndoesTheNewestJumps) {
  ClockWatch next(clock_, "prod", kWindow);
  next.GoOn(AfterDays(clock_, watch_.state(), 3, hours(12), hours(12)));
  clock_.Set(-hours(13));
  next.Look();
  ASSERT_EQ(next.state().jumps.size(), 2u);
  EXPECT_EQ(next.state().jumps[1].by, hours(11));
  EXPECT_EQ(next.state().ahead, hours(23));
  EXPECT_FALSE(next.state().while_away);
}

TEST_F(ClockWatchTest, JumpsAloneConfirmNothingAndTakeBoundedRoom) {
  const ClockState state = AfterDays(clock_, watch_.state(), 300, hours(24), minutes(1));
  EXPECT_EQ(TrustedTime(state, clock_.Wall()), std::nullopt);
  EXPECT_EQ(state.jumps.size(), 256u);
  EXPECT_EQ(AfterDays(clock_, state, 1, hours(0), kWindow).ahead, base::Duration(0));
}

TEST_F(ClockWatchTest, TheWaitOfAnEarlierReleaseGoesOn) {
  ClockState state{.looked = clock_.Wall(), .ahead = hours(5), .set_at = clock_.Wall()};
  state = AfterDays(clock_, state, 1, hours(0), kWindow - seconds(1));
  EXPECT_EQ(state.ahead, hours(5));
  EXPECT_EQ(AfterDays(clock_, state, 1, hours(0), seconds(1)).ahead, base::Duration(0));
}

TEST_F(ClockWatchTest, AShortRestIsTakenAtTheClocksWord) {
  watch_.Look();
  clock_.Pass(minutes(59));
  ClockWatch next(clock_, "prod", kWindow);
  next.GoOn(watch_.state());
  EXPECT_EQ(next.state().ahead, base::Duration(0));
}

TEST_F(ClockWatchTest, AClockSetBackIsNamedUntilItHasPassedWhatItShowed) {
  clock_.Set(-hours(1));
  EXPECT_EQ(Ahead(), -hours(1));
  EXPECT_THAT(ClockText(watch_.state(), {}), HasSubstr("set back by 3600 s"));
  clock_.Pass(minutes(59));
  EXPECT_EQ(Ahead(), -hours(1));
  clock_.Pass(minutes(1));
  EXPECT_EQ(Ahead(), base::Duration(0));
  EXPECT_EQ(ClockText(watch_.state(), {}), "");
}

TEST_F(ClockWatchTest, AStoresClockConfirmsIt) {
  clock_.Set(hours(24));
  watch_.Look();
  EXPECT_THAT(ClockText(watch_.state(), {.window = kWindow}), HasSubstr("86400 s ahead"));
  watch_.Confirm();
  EXPECT_EQ(Ahead(), base::Duration(0));
}

TEST(StoreClocks, OneThatOursIsAheadOfForbidsToDelete) {
  EXPECT_EQ(ClockObjection({}), "");
  EXPECT_FALSE(StoreClocks().Agree());
  const StoreClocks near{.store = "s3", .ahead = seconds(3), .farthest = seconds(3)};
  EXPECT_TRUE(near.Agree());
  EXPECT_EQ(ClockObjection(near), "");
  const StoreClocks behind{.store = "s3", .ahead = -hours(3), .farthest = hours(3)};
  EXPECT_FALSE(behind.Agree());
  EXPECT_EQ(ClockObjection(behind), "") << "what is younger than it seems stays";
  const StoreClocks ahead{.store = "s3", .ahead = hours(3), .farthest = hours(3)};
  EXPECT_FALSE(ahead.Agree());
  EXPECT_THAT(ClockObjection(ahead), HasSubstr("10800 s ahead of store s3's"));
}

}  // namespace
}  // namespace maintenance
