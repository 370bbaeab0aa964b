#include "ledger/blind_start.h"

#include "base/testing.h"
#include "catalog/breaks.h"
#include "catalog/test_inventory.h"

namespace ledger {
namespace {

using catalog::kFirst;
using testing::ElementsAre;

constexpr catalog::Timeline kBlind{.cluster_id = kFirst.cluster_id, .number = 2};

// The first timeline has revision 100 at raft index 500, and a keeper then begins another.
class SurvivorsStartTest : public testing::Test {
 protected:
  SurvivorsStartTest() { Add(kFirst, 100, 500); }

  catalog::Object& Add(const catalog::Timeline& timeline, int64_t revision, uint64_t raft_index) {
    if (std::ranges::count(stored_.timelines, timeline) == 0) stored_.timelines.push_back(timeline);
    catalog::Object& snapshot =
        stored_.objects.emplace_back(catalog::Full(1, revision, seconds_ += 10));
    snapshot.timeline = timeline;
    snapshot.raft_index = raft_index;
    snapshot.members = {{.id = 1}, {.id = 2}, {.id = 3}};
    return snapshot;
  }
  catalog::Object& AddSurvivor(int64_t revision, uint64_t raft_index,
                               const catalog::Timeline& timeline = kBlind) {
    catalog::Object& snapshot = Add(timeline, revision, raft_index);
    snapshot.strain = catalog::kNoQuorum;
    return snapshot;
  }
  catalog::Inventory Judged() const {
    catalog::Inventory judged = stored_;
    JudgeBlindStarts(
        {stored_.timelines.begin(), stored_.timelines.end()},
        [&](const catalog::Object& o) { return o.name == accepted_; }, &judged);
    return judged;
  }
  bool RaisesAlarm() const { return catalog::FindAlarm(Judged()).has_value(); }

  catalog::Inventory stored_;
  int64_t seconds_ = 0;
  std::string accepted_;
};

TEST_F(SurvivorsStartTest, IsNeitherAnAlarmNorCurrentWhileItIsBehind) {
  catalog::Object& survivor = AddSurvivor(0, 0);
  for (const auto& [revision, raft_index] :
       {std::pair(90, 490U), std::pair(100, 499U), std::pair(1000, 3U)}) {
    survivor.last_revision = revision;
    survivor.raft_index = raft_index;
    EXPECT_THAT(Judged().timelines, ElementsAre(kBlind, kFirst)) << revision;
    EXPECT_FALSE(RaisesAlarm()) << revision;
  }
}

TEST_F(SurvivorsStartTest, IsCurrentIfItHasMore) {
  catalog::Object& survivor = AddSurvivor(0, 501);
  for (const int64_t revision : {100, 101}) {
    survivor.last_revision = revision;
    EXPECT_THAT(Judged().timelines, ElementsAre(kFirst, kBlind));
    EXPECT_FALSE(RaisesAlarm());
  }
}

TEST_F(SurvivorsStartTest, IsAnAlarmIfOtherVotersGiveItAQuorum) {
  AddSurvivor(90, 490);
  Add(kBlind, 200, 600).members = {{.id = 1}, {.id = 4}, {.id = 5}};
  EXPECT_TRUE(RaisesAlarm());
}

TEST_F(SurvivorsStartTest, NeedNotContinueWhatARestoreHasReplaced) {
  catalog::Object& restored = Add(catalog::kSecond, 20, 5);
  Add({.cluster_id = catalog::kSecond.cluster_id, .number = 2}, 30, 20);
  accepted_ = restored.name;
  EXPECT_FALSE(RaisesAlarm());
  restored.suspect = catalog::kHistoryBroke;
  EXPECT_TRUE(RaisesAlarm());
}

TEST_F(SurvivorsStartTest, NeedNotContinueWhatAnAcceptedRollbackHasLost) {
  const std::string rollback = Add({.cluster_id = kFirst.cluster_id, .number = 3}, 20, 5).name;
  Add(kBlind, 30, 20);
  EXPECT_TRUE(RaisesAlarm());
  accepted_ = rollback;
  EXPECT_FALSE(RaisesAlarm());
}

TEST_F(SurvivorsStartTest, ContinuesTheClusterThatOutlivedACopy) {
  accepted_ = Add(catalog::kSecond, 1000, 5).name;
  Add(kFirst, 110, 510).outlives = {catalog::kSecond.Name()};
  catalog::Object& blind = Add(kBlind, 120, 520);
  EXPECT_FALSE(RaisesAlarm());
  stored_.timelines.back().cluster_id = blind.timeline.cluster_id = catalog::kSecond.cluster_id;
  blind.last_revision = 1010;
  EXPECT_TRUE(RaisesAlarm());
}

TEST_F(SurvivorsStartTest, IsJudgedByTheFirstSnapshotWithAQuorum) {
  AddSurvivor(90, 490);
  catalog::Object& with_quorum = Add(kBlind, 100, 501);
  Add(kBlind, 200, 600);
  EXPECT_THAT(Judged().timelines, ElementsAre(kFirst, kBlind));
  EXPECT_FALSE(RaisesAlarm());

  with_quorum.last_revision = 99;
  const catalog::Inventory judged = Judged();
  const catalog::GoodPoint good = catalog::FindAlarm(judged).value().last_good.value();
  EXPECT_EQ(good.timeline, kFirst);
  EXPECT_EQ(good.revision, 100);
}

TEST_F(SurvivorsStartTest, IsNotJudgedByItsArchiveWhichMayArriveFirst) {
  AddSurvivor(90, 490);
  stored_.objects.emplace_back(catalog::Segment(91, 120, 30, 31)).timeline = kBlind;
  EXPECT_FALSE(RaisesAlarm());
}

TEST_F(SurvivorsStartTest, IsAnAlarmWithAnotherClusterId) {
  AddSurvivor(90, 490, catalog::kSecond);
  EXPECT_TRUE(RaisesAlarm());
}

TEST_F(SurvivorsStartTest, PassesATimelineThatWasLeftWithoutASnapshot) {
  const catalog::Timeline empty{.cluster_id = kFirst.cluster_id, .number = 3};
  stored_.timelines.push_back(empty);
  AddSurvivor(90, 490);
  EXPECT_THAT(Judged().timelines, ElementsAre(kBlind, kFirst, empty));
}

TEST_F(SurvivorsStartTest, DoesNotPassATimelineThatItIsAheadOf) {
  const catalog::Timeline restored{.cluster_id = kFirst.cluster_id, .number = 3};
  Add(restored, 20, 5);
  AddSurvivor(25, 10);
  EXPECT_THAT(Judged().timelines, ElementsAre(kFirst, restored, kBlind));
}

TEST_F(SurvivorsStartTest, KeepsItsPlaceWhenTheFirstBackupsExpire) {
  AddSurvivor(90, 490);
  Add(kFirst, 200, 600);
  for (int i = 0; i < 2; ++i) {
    stored_.objects.front().pruned = true;
    EXPECT_THAT(Judged().timelines, ElementsAre(kBlind, kFirst));
    stored_.pruned_up_to[stored_.objects.front().timeline] = stored_.objects.front().last_revision;
    stored_.objects.pop_front();
    EXPECT_THAT(Judged().timelines, ElementsAre(kBlind, kFirst));
  }
}

}  // namespace
}  // namespace ledger
