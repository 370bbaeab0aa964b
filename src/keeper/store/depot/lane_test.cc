#include "depot/lane.h"

#include "base/testing.h"

namespace depot {
namespace {

class LaneTest : public testing::Test {
 protected:
  LaneTest() {
    for (int item = 1; item <= 5; ++item) lane_.Add(item, 1);
  }
  std::vector<int> StartAll() {
    std::vector<int> started;
    while (const std::optional<int> item = lane_.Start()) started.push_back(*item);
    return started;
  }
  void Store(int item) {
    lane_.Succeed();
    lane_.Remove(item);
    lane_.Finish(item);
  }
  int64_t PauseAfterFailure(int item) {
    const base::Duration pause = lane_.Fail(item, "down");
    lane_.Finish(item);
    return pause.count();
  }

  Lane<int> lane_{3, base::Duration(10), base::Duration(50)};
};

TEST_F(LaneTest, UploadsOverlapOnlyWhileTheStoreWorks) {
  EXPECT_THAT(StartAll(), testing::ElementsAre(1));
  Store(1);
  EXPECT_THAT(StartAll(), testing::ElementsAre(2, 3, 4));
  EXPECT_EQ(PauseAfterFailure(2), 10);
  EXPECT_EQ(PauseAfterFailure(3), 10);
  EXPECT_EQ(PauseAfterFailure(4), 20);
  EXPECT_THAT(StartAll(), testing::ElementsAre(5));
  EXPECT_EQ(PauseAfterFailure(5), 40);
  EXPECT_THAT(StartAll(), testing::ElementsAre(2));
  EXPECT_EQ(PauseAfterFailure(2), 50);
  EXPECT_EQ(lane_.error(), "down");
}

TEST_F(LaneTest, TheOldestGoFirstAfterAnOutage) {
  for (int item = 1; item <= 3; ++item) {
    EXPECT_THAT(StartAll(), testing::ElementsAre(item));
    PauseAfterFailure(item);
  }
  Store(4);
  EXPECT_THAT(StartAll(), testing::ElementsAre(1, 2, 3));
}

TEST_F(LaneTest, WhatAloneFailsLosesItsPlace) {
  for (int other = 2; other <= 3; ++other) {
    Store(other);
    EXPECT_EQ(lane_.Start(), 1);
    PauseAfterFailure(1);
  }
  Store(4);
  EXPECT_THAT(StartAll(), testing::ElementsAre(5, 1));
}

TEST_F(LaneTest, ALargeObjectGoesAlone) {
  for (int item = 1; item <= 4; ++item) Store(item);
  lane_.Add(6, Lane<int>::kOverlapBytesMax);
  lane_.Add(7, 1);
  EXPECT_THAT(StartAll(), testing::ElementsAre(5));
  Store(5);
  EXPECT_THAT(StartAll(), testing::ElementsAre(6));
}

TEST_F(LaneTest, WhatWasDroppedDuringItsUploadDoesNotComeBack) {
  EXPECT_THAT(StartAll(), testing::ElementsAre(1));
  for (int item = 1; item <= 5; ++item) lane_.Remove(item);
  PauseAfterFailure(1);
  EXPECT_THAT(StartAll(), testing::IsEmpty());
  EXPECT_EQ(lane_.error(), "");
}

}  // namespace
}  // namespace depot
