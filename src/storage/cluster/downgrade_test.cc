#include "cluster/downgrade.h"

#include "base/testing.h"

namespace cluster {
namespace {

constexpr Version k35{3, 5, 0};
constexpr Version k36{3, 6, 0};
constexpr Version k37{3, 7, 0};
constexpr Version kOldServer{3, 6, 16};
constexpr Version kNewServer{3, 7, 3};
constexpr std::optional<Version> kNone;

TEST(NextClusterVersion, RisesToTheLowestServerOnceAllAreKnown) {
  EXPECT_EQ(NextClusterVersion(kNone, kNone, {kNewServer, kOldServer}), k36);
  EXPECT_EQ(NextClusterVersion(kNone, kNone, {kNewServer, kNone}), Version({3, 0, 0}));
  EXPECT_EQ(NextClusterVersion(k36, kNone, {kNewServer, kOldServer}), kNone);
  EXPECT_EQ(NextClusterVersion(k36, kNone, {kNewServer, kNone}), kNone);
  EXPECT_EQ(NextClusterVersion(k36, kNone, {kNewServer, kNewServer}), k37);
  EXPECT_EQ(NextClusterVersion(k37, kNone, {kNewServer, kOldServer}), kNone);
}

TEST(NextClusterVersion, FallsOneStepAndStaysThereDuringADowngrade) {
  EXPECT_EQ(NextClusterVersion(k37, k36, {kNewServer, kNewServer}), k36);
  EXPECT_EQ(NextClusterVersion(k37, k36, {kNewServer, kNone}), kNone);
  EXPECT_EQ(NextClusterVersion(k36, k36, {kNewServer, kNewServer}), kNone);
  EXPECT_EQ(NextClusterVersion(k36, k35, {kNewServer, kNewServer}), kNone);
}

TEST(DecodeDowngradeTarget, ReadsWhatEtcdStoresAndNothingElse) {
  EXPECT_EQ(*DecodeDowngradeTarget(R"({"target-version":"3.6.0","enabled":true})"), k36);
  EXPECT_EQ(*DecodeDowngradeTarget(R"({"target-version":"","enabled":false})"), kNone);
  for (const char* bad : {"", "[]", "7", R"({"enabled":1})", R"({"enabled":true})",
                          R"({"target-version":"x","enabled":true})"}) {
    EXPECT_TRUE(absl::IsDataLoss(DecodeDowngradeTarget(bad).status())) << bad;
  }
}

}  // namespace
}  // namespace cluster
