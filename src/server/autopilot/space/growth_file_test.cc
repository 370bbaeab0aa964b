#include "space/growth_file.h"

#include "base/random.h"
#include "base/testing.h"
#include "support/memory_files.h"

namespace space {
namespace {

constexpr int64_t kSavedStep = 100;

CountedPrefixes GrownBy(int64_t bytes, bool refused = false) {
  return {{"/a/", {.base_bytes = 7, .growth_bytes = bytes, .usual_bytes = 9, .refused = refused}},
          {"/b/", {.written = true}}};
}

class GrowthFileTest : public testing::Test {
 protected:
  absl::StatusOr<CountedPrefixes> Stored() { return GrowthFile(files_, "/").Read(); }

  test_support::MemoryFiles files_;
  GrowthFile file_{files_, "/"};
};

TEST_F(GrowthFileTest, FollowsStepsOfGrowthAndEachRefusal) {
  const auto after = [&](const CountedPrefixes& counted) {
    EXPECT_OK(file_.Update(counted, kSavedStep));
    return Stored();
  };
  EXPECT_THAT(after(GrownBy(99)), base::IsOkAndHolds(CountedPrefixes()));
  EXPECT_THAT(after(GrownBy(100)), base::IsOkAndHolds(GrownBy(100)));
  EXPECT_THAT(after(GrownBy(199)), base::IsOkAndHolds(GrownBy(100)));
  EXPECT_THAT(after(GrownBy(199, true)), base::IsOkAndHolds(GrownBy(199, true)));
  EXPECT_THAT(after({}), base::IsOkAndHolds(CountedPrefixes()));
  EXPECT_FALSE(base::Exists(files_, "/growth"));
}

TEST_F(GrowthFileTest, ReadsWhatWasStored) {
  ASSERT_OK_AND_ASSIGN(
      const std::string stored,
      base::ReadFile(base::PosixFiles(), ENGRAM_SOURCE_DIR "/tests/data/engram/0.4.0.growth"));
  files_.Put("/growth", stored);
  EXPECT_THAT(Stored(), base::IsOkAndHolds(GrownBy(100, true)));
}

TEST_F(GrowthFileTest, ADamagedFileIsReportedAndRemoved) {
  ASSERT_OK(file_.Update(GrownBy(INT64_MAX / 2), kSavedStep));
  EXPECT_TRUE(absl::IsDataLoss(Stored().status()));
  files_.Put("/growth", "\xff");
  GrowthFile restarted(files_, "/");
  EXPECT_TRUE(absl::IsDataLoss(restarted.Read().status()));
  ASSERT_OK(restarted.Update({}, kSavedStep));
  EXPECT_FALSE(base::Exists(files_, "/growth"));
}

TEST_F(GrowthFileTest, APowerCutLeavesTheOldGrowthOrTheNew) {
  base::SeededRandom random(1);
  for (uint64_t step = 1;; ++step) {
    GrowthFile file(files_, "/");
    ASSERT_OK(file.Update(GrownBy(100), kSavedStep));
    files_.FailAt(step, absl::InternalError("power cut"));
    const bool done = file.Update(GrownBy(200), kSavedStep).ok();
    files_.Crash(random);
    ASSERT_OK_AND_ASSIGN(const CountedPrefixes stored, Stored());
    EXPECT_TRUE(stored == GrownBy(200) || (!done && stored == GrownBy(100))) << step;
    if (done) break;
  }
}

}  // namespace
}  // namespace space
