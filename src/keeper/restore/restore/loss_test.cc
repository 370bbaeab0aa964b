#include "restore/loss.h"

#include "base/testing.h"
#include "catalog/breaks.h"
#include "catalog/objects_for_test.h"
#include "catalog/test_inventory.h"

namespace restore {
namespace {

using catalog::At;
using catalog::Full;
using catalog::kFirst;
using catalog::kSecond;
using catalog::Of;
using catalog::OnTimeline;
using catalog::Segment;

constexpr catalog::Timeline kLaterTimeline{.cluster_id = 7, .number = int64_t{1} << 62};

Live LiveAt(const catalog::Timeline& timeline, int64_t revision) {
  return {.cluster = capture::HistoryMark{.cluster_id = timeline.cluster_id, .revision = revision}};
}

TEST(LossText, SaysHowSureTheCountIsAndSinceWhen) {
  EXPECT_EQ((Loss{.revisions = 1, .exact = true}).Text(), "1 revision");
  EXPECT_EQ((Loss{.revisions = 2, .earlier_timeline = true}).Text(), "at least 2 revisions");
  EXPECT_THAT((Loss{.revisions = 1, .known_until = At(60)}).Text(),
              testing::MatchesRegex("at least 1 revision; .* since 1970-01-01T00:01:00Z"));
  EXPECT_THAT(Loss().Text(), testing::MatchesRegex("unknown; .* since the backup"));
}

TEST(CountLoss, IgnoresEarlierTimelines) {
  catalog::Inventory inventory =
      Of({OnTimeline(kSecond, Full(1, 900, 5)), Full(1, 100, 10), Segment(101, 110, 20, 30)});
  inventory.timelines = {kSecond, kFirst};
  inventory.objects[0].raft_index = 900;
  Live live = LiveAt(kFirst, 112);
  live.cluster->raft_index = 120;
  const Loss loss = CountLoss(inventory, {.timeline = kFirst, .revision = 105}, live);
  EXPECT_EQ(loss.revisions, 7);
  EXPECT_TRUE(loss.exact);
  EXPECT_FALSE(loss.earlier_timeline);
  EXPECT_EQ(loss.known_until, At(30));
}

TEST(CountLoss, CountsALaterTimelineFromItsFirstBackup) {
  catalog::Inventory inventory = Of({Full(1, 10, 10),
                                     OnTimeline(kLaterTimeline, Full(1, 60, 40)),
                                     {.kind = catalog::Kind::kDrill, .timeline = kLaterTimeline}});
  inventory.timelines.push_back(kLaterTimeline);
  const catalog::RestorePoint point{.timeline = kFirst, .revision = 10};
  Live live = LiveAt(kLaterTimeline, 62);
  EXPECT_EQ(CountLoss(inventory, point, live).Text(), "at least 2 revisions");
  inventory.objects.push_back(OnTimeline(kLaterTimeline, Segment(51, 55, 20, 30)));
  live.cluster->quorum = false;
  const Loss loss = CountLoss(inventory, point, live);
  EXPECT_EQ(loss.revisions, 12);
  EXPECT_FALSE(loss.exact || loss.earlier_timeline);
  EXPECT_EQ(loss.known_until, At(40));
}

TEST(CountLoss, ASurvivorsSnapshotCountsButConfirmsNoTime) {
  catalog::Inventory inventory = Of({Full(1, 10, 10), Full(1, 15, 500)});
  inventory.objects[1].strain = catalog::kNoQuorum;
  const Loss loss = CountLoss(inventory, {.timeline = kFirst, .revision = 10}, {});
  EXPECT_EQ(loss.revisions, 5);
  EXPECT_EQ(loss.known_until, At(10));
}

TEST(IsAheadOfBackups, ComparesAMemberOfTheLastClusterWithWhatCanBeRestored) {
  const catalog::Inventory inventory = Of({Full(1, 100, 10), Segment(105, 110, 20, 30)});
  EXPECT_FALSE(IsAheadOfBackups(inventory, *LiveAt(kFirst, 100).cluster));
  EXPECT_TRUE(IsAheadOfBackups(inventory, *LiveAt(kFirst, 101).cluster));
  EXPECT_FALSE(IsAheadOfBackups(inventory, *LiveAt(kSecond, 101).cluster));
  EXPECT_TRUE(IsAheadOfBackups(Of({Segment(105, 110, 20, 30)}), *LiveAt(kFirst, 2).cluster));
  EXPECT_TRUE(IsAheadOfBackups({}, *LiveAt(kFirst, 2).cluster));
}

TEST(SafeRevision, IsAtLeastAMillionAboveAllThatIsKnown) {
  EXPECT_EQ(SafeRevision({}, At(10), {.highest_revision = 7}), 1'000'007);
  EXPECT_EQ(SafeRevision(Of({Full(1, 100, 10)}), At(5), {.highest_revision = 7}), 1'000'100);
}

TEST(SafeRevision, AllowsForTenHoursAtThePeakRate) {
  const catalog::Object hundred_a_second = Segment(1001, 2000, 11, 20);
  EXPECT_EQ(SafeRevision(Of({hundred_a_second, Segment(2001, 2010, 21, 30)}), At(30)), 3'602'010);
  catalog::Inventory snapshots = Of({Full(1, 1000, 10), Full(1, 1010, 20), Full(1, 2010, 30)});
  snapshots.objects[2].first_revision = 1;
  EXPECT_EQ(SafeRevision(snapshots, At(30)), 3'602'010);
  EXPECT_EQ(SafeRevision(Of({OnTimeline(kSecond, hundred_a_second)}), At(30)), 1'002'000);
}

TEST(SafeRevision, AssumesAThousandWritesASecondWhileNobodyWatched) {
  EXPECT_EQ(SafeRevision(Of({Full(1, 100, 10)}), At(510)), 5'000'100);
}

TEST(SafeRevision, TakesTheRateOfALiveClusterButNotOfAStranger) {
  const catalog::Inventory inventory = Of({Full(1, 100, 10)});
  EXPECT_EQ(SafeRevision(inventory, At(20), LiveAt(kFirst, 20'100)), 100 + 10 * 2000 * 3610);
  EXPECT_EQ(SafeRevision(inventory, At(20), LiveAt(kSecond, 20'100)), 1'000'100);
}

TEST(SafeRevision, LeavesRoomAfterAnAbsurdRate) {
  constexpr int64_t kHuge = 1'000'000'000'000'000;
  EXPECT_EQ(SafeRevision(Of({Segment(1, kHuge, 10, 10)}), At(10)), 2 * kHuge);
}

TEST(CommonRevision, IsTheNextMultipleOfATrillion) {
  EXPECT_EQ(CommonRevision(999'999'999'999), 1'000'000'000'000);
  EXPECT_EQ(CommonRevision(1'000'000'000'000), 2'000'000'000'000);
}

}  // namespace
}  // namespace restore
