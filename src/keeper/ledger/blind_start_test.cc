#include "ledger/blind_start.h"

#include "base/testing.h"
#include "catalog/breaks.h"
#include "catalog/test_inventory.h"

namespace ledger {
namespace {

using catalog::kFirst;

constexpr catalog::Timeline kBlind{.cluster_id = kFirst.cluster_id, .number = 2};

// The first timeline has revision 100 at raft index 500, and a keeper then begins another.
class BlindStartTest : public testing::Test {
 protected:
  BlindStartTest() { Add(kFirst, 100, 500); }

  catalog::Object& Add(const catalog::Timeline& timeline, int64_t revision, uint64_t raft_index) {
    if (std::ranges::count(stored_.timelines, timeline) == 0) stored_.timelines.push_back(timeline);
    catalog::Object& snapshot =
        stored_.objects.emplace_back(catalog::Full(1, revision, seconds_ += 10));
    snapshot.timeline = timeline;
    snapshot.raft_index = raft_index;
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

TEST_F(BlindStartTest, IsAnAlarmIfASurvivorIsBehindWhateverFollows) {
  Add(kBlind, 90, 490).strain = catalog::kNoQuorum;
  EXPECT_TRUE(RaisesAlarm());
  Add(kBlind, 200, 600);
  EXPECT_TRUE(RaisesAlarm());
}

TEST_F(BlindStartTest, NeedNotContinueWhatARestoreHasReplaced) {
  catalog::Object& restored = Add(catalog::kSecond, 20, 5);
  Add({.cluster_id = catalog::kSecond.cluster_id, .number = 2}, 30, 20);
  accepted_ = restored.name;
  EXPECT_FALSE(RaisesAlarm());
  restored.suspect = catalog::kHistoryBroke;
  EXPECT_TRUE(RaisesAlarm());
}

TEST_F(BlindStartTest, NeedNotContinueWhatAnAcceptedRollbackHasLost) {
  const std::string rollback = Add({.cluster_id = kFirst.cluster_id, .number = 3}, 20, 5).name;
  Add(kBlind, 30, 20);
  EXPECT_TRUE(RaisesAlarm());
  accepted_ = rollback;
  EXPECT_FALSE(RaisesAlarm());
}

TEST_F(BlindStartTest, ContinuesTheClusterThatOutlivedACopy) {
  accepted_ = Add(catalog::kSecond, 1000, 5).name;
  Add(kFirst, 110, 510).outlives = {catalog::kSecond.Name()};
  catalog::Object& blind = Add(kBlind, 120, 520);
  EXPECT_FALSE(RaisesAlarm());
  stored_.timelines.back().cluster_id = blind.timeline.cluster_id = catalog::kSecond.cluster_id;
  blind.last_revision = 1010;
  EXPECT_TRUE(RaisesAlarm());
}

}  // namespace
}  // namespace ledger
