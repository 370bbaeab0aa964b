#include "member/controllers/slow_disk.h"

#include <gtest/gtest.h>

#include <chrono>
#include <map>

namespace member {
namespace {

class SlowDiskTest : public testing::Test {
 protected:
  SlowDiskTest() { detector_.OnRole(/*leads=*/true, now_); }

  // Member 1 leads and syncs back to back, for `duration_s` or until it hands over.
  std::optional<raft::NodeId> Run(int duration_s, int own_ms, const std::map<int, int>& others_ms) {
    for (const base::Duration end = now_ + std::chrono::seconds(duration_s); now_ < end;) {
      detector_.OnLeaderSync(++index_, now_, std::chrono::milliseconds(own_ms));
      for (const auto& [id, ms] : others_ms) {
        detector_.OnFollowerSync(static_cast<raft::NodeId>(id), index_,
                                 now_ + std::chrono::milliseconds(ms));
      }
      now_ += std::chrono::milliseconds(own_ms);
      if (const auto successor = detector_.Decide({1, 2, 3}, now_)) return successor;
    }
    return std::nullopt;
  }

  const std::map<int, int> fast_ = {{2, 5}, {3, 6}};
  base::Duration now_{};
  raft::Index index_ = 0;
  SlowDiskDetector detector_;
};

TEST_F(SlowDiskTest, HandsOverToTheFastestAfterThreeSeconds) {
  EXPECT_EQ(Run(20, 50, fast_), std::nullopt);
  EXPECT_EQ(Run(2, 200, fast_), std::nullopt);
  EXPECT_EQ(Run(2, 200, fast_), 2u);
}

TEST_F(SlowDiskTest, AFastSyncBeginsTheCountAgain) {
  for (int i = 0; i < 20; ++i) {
    EXPECT_EQ(Run(2, 200, fast_), std::nullopt);
    EXPECT_EQ(Run(1, 50, fast_), std::nullopt);
  }
}

TEST_F(SlowDiskTest, StaysUnlessAQuorumOfOtherVotersIsFast) {
  EXPECT_EQ(Run(60, 200, {{2, 150}, {3, 150}}), std::nullopt);
  EXPECT_EQ(Run(60, 200, {{2, 5}, {3, 150}}), std::nullopt);
  EXPECT_EQ(Run(60, 200, {{2, 5}, {4, 5}}), std::nullopt);  // 4 is a learner
}

TEST_F(SlowDiskTest, LeadershipDoesNotBounce) {
  EXPECT_EQ(Run(9, 200, fast_), std::nullopt);
  EXPECT_EQ(Run(2, 200, fast_), 2u);
  detector_.OnRole(/*leads=*/false, now_);
  detector_.OnRole(/*leads=*/true, now_);
  EXPECT_EQ(Run(59, 200, fast_), std::nullopt);
  EXPECT_EQ(Run(2, 200, fast_), 2u);
}

}  // namespace
}  // namespace member
