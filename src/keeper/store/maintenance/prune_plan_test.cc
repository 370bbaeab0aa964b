// What PlanPruning lets go, and when it stops.
#include <map>
#include <string>

#include "maintenance/prune.h"
#include "maintenance/prune_for_test.h"

namespace maintenance {
namespace {

class PruningPlanTest : public PruningWorld {
 protected:
  catalog::RetentionPlan Plan() {
    return PlanPruning(clock_.Wall(), clocks_, watch_, retention_, repository_->stores(), known(),
                       clock_is_right_);
  }
  // The revisions that go, a digit each.
  std::string Going() {
    const catalog::RetentionPlan plan = Plan();
    EXPECT_EQ(plan.stopped, "");
    std::string revisions;
    for (const catalog::Deletion& one : plan.deletions)
      revisions += std::to_string(one.objects[0]->last_revision);
    return revisions;
  }
  void ExpectStopped(const std::string& why) {
    const catalog::RetentionPlan plan = Plan();
    EXPECT_THAT(plan.stopped, testing::HasSubstr(why));
    EXPECT_TRUE(plan.deletions.empty());
  }
  void AddSnapshots(int count, base::Duration apart = std::chrono::minutes(1)) {
    for (int i = 1; i <= count; ++i) SetAge(Add(Kind::kFull, i), (count - i) * apart);
  }

  StoreClocks clocks_;
  ClockState watch_;
  config::Retention retention_;
  bool clock_is_right_ = false;
};

TEST_F(PruningPlanTest, HavingNoSnapshotIsNoReasonToStop) {
  EXPECT_EQ(Going(), "");
  known() = {};
  EXPECT_EQ(Going(), "");
}

TEST_F(PruningPlanTest, StopsUnlessItSeesEverything) {
  AddSnapshots(2);
  EXPECT_EQ(Going(), "1");
  known().findings.push_back({.what = "a gap"});
  ExpectStopped("a gap; see `verify`");
  known().unreadable.emplace_back("b", absl::UnavailableError("down"));
  ExpectStopped("store b cannot be read: down");
  unmounted_ = "b";
  Reset();
  AddSnapshots(2);
  ExpectStopped("store b is unreachable");
}

TEST_F(PruningPlanTest, APersonOverrulesAClockJumpButNotTheClockOfAStore) {
  AddSnapshots(2);
  watch_.ahead = std::chrono::hours(1);
  ExpectStopped("retention waits");
  clock_is_right_ = true;
  EXPECT_EQ(Going(), "1");
  clocks_ = {.store = "b", .ahead = watch_.ahead, .farthest = watch_.ahead};
  ExpectStopped("ahead of store b's");
}

TEST_F(PruningPlanTest, KeepsWhatIsDatedAfterADoubtedJump) {
  const std::chrono::hours day(24);
  AddSnapshots(4, 2 * day);
  watch_ = {.ahead = day, .jumps = {{.from = clock_.Wall() - 4 * day, .by = day}}, .lagging = true};
  EXPECT_EQ(Going(), "1");
}

TEST_F(PruningPlanTest, ALongPauseAgesBackupsOnlyByAConfirmedClock) {
  retention_.window = std::chrono::hours(1);
  AddSnapshots(3);
  clock_.Advance(std::chrono::hours(10));
  Add(Kind::kFull, 4);
  EXPECT_EQ(Going(), "");
  clock_is_right_ = true;
  EXPECT_EQ(Going(), "12");
  clock_is_right_ = false;
  clocks_.store = "b";
  EXPECT_EQ(Going(), "12");
}

TEST_F(PruningPlanTest, EachTierOfTheConfigurationKeepsSnapshots) {
  AddSnapshots(3, std::chrono::hours(24 * 40));
  for (catalog::Object& snapshot : known().inventory.objects) snapshot.proofs.emplace_back();
  EXPECT_EQ(Going(), "12");
  for (uint32_t* tier : {&retention_.hourly, &retention_.daily, &retention_.weekly,
                         &retention_.monthly, &retention_.keep_proven}) {
    *tier = 2;
    EXPECT_EQ(Going(), "1");
    *tier = 0;
  }
}

TEST_F(PruningPlanTest, StopsWhileTheNewestSnapshotIsLost) {
  AddSnapshots(2);
  catalog::Object& newest = Add(Kind::kFull, 3, {});
  SetAge(newest, {});
  newest.damaged = {"a"};
  ExpectStopped(newest.name + ", is damaged or missing: take a new backup");
  known().undelivered = {newest.name};
  EXPECT_EQ(Going(), "1");
}

TEST_F(PruningPlanTest, KeepsWhatWouldStayAfterARepair) {
  Add(Kind::kFull, 1, {}).damaged = {"a"};
  Add(Kind::kFull, 2, {}).damaged = {"a"};
  Add(Kind::kSegment, 3);
  Add(Kind::kSegment, 4).pinned = true;
  Add(Kind::kFull, 6);
  EXPECT_EQ(Going(), "1");
  std::map<int64_t, std::string> why;
  for (const catalog::Kept& kept : Plan().keeps) why[kept.object->last_revision] = kept.why;
  EXPECT_EQ(why[2], "damaged, and needed if it is repaired");
  EXPECT_EQ(why[3], "needed if a damaged object is repaired");
}

}  // namespace
}  // namespace maintenance
