#include "ops/forks.h"

#include "base/testing.h"
#include "catalog/objects_for_test.h"

namespace ops {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

constexpr catalog::Timeline kClone{.cluster_id = catalog::kFirst.cluster_id, .number = 1 << 30};

// The current timeline is backed up at 100 s and 200 s, and the other one once.
std::vector<catalog::Timeline> BesideIf(int64_t other_at_seconds, bool outlived) {
  catalog::Object later = catalog::Full(1, 3, 200);
  if (outlived) later.outlives = {kClone.Name()};
  catalog::Inventory inventory =
      catalog::Of({catalog::OnTimeline(kClone, catalog::Full(1, 3, other_at_seconds)),
                   catalog::Full(1, 2, 100), later});
  inventory.timelines = {kClone, catalog::kFirst};
  return TimelinesBeside(inventory);
}

TEST(TimelinesBeside, OverlapByTheirTimesOrByAKeepersRecord) {
  EXPECT_THAT(BesideIf(150, /*outlived=*/false), ElementsAre(kClone));
  EXPECT_THAT(BesideIf(100, /*outlived=*/false), IsEmpty());
  EXPECT_THAT(BesideIf(100, /*outlived=*/true), ElementsAre(kClone));
}

}  // namespace
}  // namespace ops
