#include "catalog/bundles.h"

#include "base/testing.h"
#include "catalog/objects_for_test.h"

namespace catalog {
namespace {

using std::chrono::hours;

const std::string& ChosenOf(const Inventory& inventory) {
  return BundlesToTry(BundlesByHost(inventory).back(), {})[0]->name;
}

TEST(Bundles, TheLastThatWasTakenIsTheNewestWhateverItsTimelineAndItsDate) {
  Inventory inventory =
      Of({Bundle("Z-1800000001", 60, {}), Bundle("Z-1800000002", 0, {}), Bundle("Z-7", 120, {})});
  const Timeline later{.cluster_id = 99, .number = 1};
  inventory.timelines = {inventory.objects[0].timeline, later};
  inventory.objects[0].timeline = inventory.objects[2].timeline = later;
  EXPECT_EQ(ChosenOf(inventory), "Z-1800000002");
}

TEST(Bundles, ThoseOfANewStateDirectoryFollowOneThatAClockDatedAhead) {
  Inventory inventory = Of({Bundle("Z-4000000000", 86'400, {}), Bundle("Z-4000000001", 60, {})});
  inventory.objects[1].writer = "a new state directory";
  EXPECT_EQ(ChosenOf(inventory), "Z-4000000001");
}

TEST(Bundles, AProgramThatIsLostWithTheStateDirectoryIsMissed) {
  Inventory inventory = Of({Bundle("whole", 0, {}), Bundle("later", 60, {})});
  inventory.objects[0].programs = {"etcd", "kube-scheduler"};
  inventory.objects[1].programs = {"etcd"};
  inventory.objects[1].writer = "a new state directory";
  EXPECT_EQ(ChosenOf(inventory), "whole");
  EXPECT_EQ(BundleRisks(inventory, nullptr, hours(1), {}).size(), 1u);

  inventory.objects[1].programs = {std::string(kNoProgram)};
  EXPECT_EQ(BundlesByHost(inventory).size(), 2u) << "a second keeper on that host";
}

}  // namespace
}  // namespace catalog
