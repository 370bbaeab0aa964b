#include "catalog/breaks.h"

#include "base/testing.h"
#include "catalog/test_inventory.h"

namespace catalog {
namespace {

using testing::HasSubstr;

Object Doubted(Object snapshot) {
  snapshot.suspect = "keys are gone";
  return snapshot;
}

Object OnTimeline(const Timeline& timeline, Object object) {
  object.timeline = timeline;
  return object;
}

Inventory AfterAccepting(Inventory inventory) {
  for (const Acceptance& one : Accept(inventory, FindAlarm(inventory).value())) {
    for (Object& object : inventory.objects) {
      if (&object == one.snapshot) object.suspect = one.suspect;
    }
  }
  return inventory;
}

TEST(Accept, TrustsASnapshotThatLostKeys) {
  const Inventory inventory = AfterAccepting(Of({Full(1, 10, 100), Doubted(Full(1, 20, 200))}));
  EXPECT_EQ(inventory.objects[1].suspect, "");
}

TEST(Accept, EndsTheAlarmOfADisputeButTrustsNeitherSide) {
  Inventory inventory = Of({Full(1, 5, 50), Full(6, 10, 100), Full(6, 20, 200), Full(6, 30, 300)});
  for (Object& object : inventory.objects) object.proofs.clear();
  inventory.objects[2].suspect = "revision 8 is not what " + inventory.objects[1].name + " has";
  inventory = AfterAccepting(inventory);

  EXPECT_FALSE(FindAlarm(inventory).has_value());
  EXPECT_EQ(inventory.objects[0].suspect, "");
  for (const size_t i : {1U, 2U, 3U}) EXPECT_TRUE(IsDistrusted(inventory.objects[i])) << i;
  EXPECT_EQ(WhySuspect(inventory, kFirst, 5), "");
  EXPECT_THAT(WhySuspect(inventory, kFirst, 30), HasSubstr("members disagreed"));
  inventory.objects.push_back(Full(6, 40, 400));
  EXPECT_EQ(WhySuspect(inventory, kFirst, 30), "");
}

TEST(IsUnaccepted, HoldsHoweverManySnapshotsFollowTheBreak) {
  const Inventory broken = Of({Doubted(Full(1, 10, 100)), Full(1, 10, 50), Full(1, 20, 200)});
  EXPECT_TRUE(IsUnaccepted(broken, kFirst));
  EXPECT_FALSE(IsUnaccepted(AfterAccepting(broken), kFirst));
  EXPECT_FALSE(IsUnaccepted(Of({Full(1, 10, 100), Doubted(Full(1, 20, 200))}), kFirst));
}

TEST(FindAlarm, IsSilentWithoutBackupsAndWithGoodOnes) {
  EXPECT_FALSE(FindAlarm({}).has_value());
  EXPECT_FALSE(FindAlarm(Of({})).has_value());
  EXPECT_FALSE(FindAlarm(Of({Full(1, 10, 100), Full(1, 20, 200)})).has_value());
}

TEST(FindAlarm, OutlastsFurtherSnapshotsAndNamesTheSnapshotBefore) {
  const Inventory inventory = Of(
      {Full(1, 30, 300), Full(1, 10, 100), Segment(11, 20, 101, 200), Doubted(Full(1, 20, 200))});
  const std::optional<Alarm> alarm = FindAlarm(inventory);
  ASSERT_TRUE(alarm.has_value());
  EXPECT_THAT(alarm->why, HasSubstr("revision 20 is suspect: keys are gone"));
  EXPECT_EQ(alarm->last_good->revision, 10);
  EXPECT_THAT(WhySuspect(alarm, inventory.objects[0]), HasSubstr("follows"));
  EXPECT_EQ(WhySuspect(alarm, inventory.objects[1]), "");
  EXPECT_EQ(WhySuspect(inventory, kFirst, 10), "");
  EXPECT_NE(WhySuspect(inventory, kFirst, 11), "");
}

TEST(FindAlarm, PassesOverADamagedSnapshotForTheLastGoodPoint) {
  Inventory inventory = Of({Full(1, 5, 50), Full(1, 10, 100), Doubted(Full(1, 20, 200))});
  inventory.objects[1].stores.clear();
  EXPECT_EQ(FindAlarm(inventory)->last_good->revision, 5);
}

TEST(FindAlarm, GoesBackOverSeveralWipesToTheEndOfTheGoodTimeline) {
  const Timeline third{.cluster_id = 7, .number = 1};
  Inventory inventory = Of(
      {Full(1, 10, 100), Segment(11, 15, 101, 150), OnTimeline(kSecond, Doubted(Full(1, 2, 200))),
       OnTimeline(kSecond, Full(1, 3, 250)), OnTimeline(third, Doubted(Full(1, 1, 300)))});
  inventory.timelines = {kFirst, kSecond, third};
  const GoodPoint good = *FindAlarm(inventory)->last_good;
  EXPECT_EQ(good.timeline, kFirst);
  EXPECT_EQ(good.revision, 15);
}

TEST(FindAlarm, FollowsTheArchiveWhereOnlyOneMembersSnapshotIsInDoubt) {
  Inventory inventory = Of({Full(1, 10, 100), Segment(11, 25, 101, 250), Full(1, 20, 200)});
  inventory.objects.back().suspect = "revision 2 is not what full-10-100 has";
  EXPECT_EQ(FindAlarm(inventory)->last_good->revision, 25);
  inventory.objects.back().suspect = "revision 12 is not what the archive has";
  EXPECT_EQ(FindAlarm(inventory)->last_good->revision, 10);
}

TEST(FindAlarm, NeverNamesAnEmptyDatabaseAsTheLastGoodPoint) {
  Inventory inventory = Of({Full(0, 1, 100), Doubted(Full(0, 56, 200))});
  EXPECT_FALSE(FindAlarm(inventory)->last_good.has_value());

  inventory = Of({Full(1, 10, 50), OnTimeline(kSecond, Full(0, 1, 100)),
                  OnTimeline(kSecond, Doubted(Full(0, 56, 200)))});
  inventory.timelines = {kFirst, kSecond};
  EXPECT_EQ(FindAlarm(inventory)->last_good->revision, 10);
}

TEST(FindAlarm, StandsUntilANewTimelineHasItsFirstSnapshot) {
  Inventory inventory = Of({Full(1, 10, 100), Doubted(Full(1, 20, 200))});
  inventory.timelines.push_back(kSecond);
  EXPECT_THAT(FindAlarm(inventory)->why, HasSubstr("no snapshot yet"));
  inventory.objects.push_back(OnTimeline(kSecond, Full(1, 10, 300)));
  EXPECT_FALSE(FindAlarm(inventory).has_value());
}

TEST(JudgeBreak, AcceptsOnlyAnUnusedMarkForThisCluster) {
  constexpr uint64_t kNewId = 0x77;
  const Break once{.why = "the id changed", .earlier = {kFirst, kSecond}};
  EXPECT_THAT(JudgeBreak(once, kNewId, ""), HasSubstr("the id changed"));
  EXPECT_EQ(JudgeBreak(once, kNewId, RestoreMark(kNewId, kSecond)), "");
  EXPECT_EQ(JudgeBreak(once, kNewId, RestoreMark(kNewId, kFirst)), "");
  EXPECT_NE(JudgeBreak(once, kNewId, RestoreMark(0x78, kSecond)), "");
  EXPECT_NE(JudgeBreak(once, kNewId, RestoreMark(kNewId, {.cluster_id = 1})), "");

  // A restore with the old token keeps the id.
  EXPECT_EQ(JudgeBreak(once, kSecond.cluster_id, RestoreMark(kSecond.cluster_id, kSecond)), "");
  // The restored cluster, rolled back from a copy of its disk.
  EXPECT_NE(JudgeBreak(once, kSecond.cluster_id, RestoreMark(kSecond.cluster_id, kFirst)), "");
}

}  // namespace
}  // namespace catalog
