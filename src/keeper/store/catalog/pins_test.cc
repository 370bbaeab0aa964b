#include "catalog/pins.h"

#include <set>
#include <string>
#include <vector>

#include "base/testing.h"
#include "catalog/objects_for_test.h"
#include "catalog/test_inventory.h"

namespace catalog {
namespace {

// The objects that are no longer pruned. Only the one named `deleted` has left the stores.
std::string Revived(const std::vector<Object>& objects, const std::string& deleted = "") {
  Inventory inventory = WithTimelines(objects);
  const std::set<std::string> names =
      RevivePinned(&inventory, [&](const Object& object) { return object.name != deleted; });
  std::vector<const Object*> revived;
  for (size_t i = 0; i < objects.size(); ++i) {
    const bool named = names.contains(objects[i].name);
    EXPECT_EQ(inventory.objects[i].pruned, objects[i].pruned && !named) << objects[i].name;
    if (named) revived.push_back(&objects[i]);
  }
  return NamesOf(revived);
}

Object SnapshotWithKey1() {
  Object snapshot = Snapshot("snapshot", 10, kMonday + 60);
  snapshot.encryptions = {kKey1};
  return snapshot;
}

TEST(Pins, ReviveWhatIsPinnedAndStillStored) {
  const Object a = Snapshot("a", 1, 100), b = Snapshot("b", 2, 200);
  EXPECT_EQ(Revived({Pruned(a), b}), "");
  EXPECT_EQ(Revived({a, Pinned(b)}), "");
  EXPECT_EQ(Revived({Pruned(a), Pinned(b)}), "");
  EXPECT_EQ(Revived({Pruned(a), Pruned(Pinned(b))}), "b");
  EXPECT_EQ(Revived({Pruned(a), Pruned(Pinned(b))}, "b"), "");
}

TEST(Pins, ASegmentRevivesTheShortestChainToItsEnd) {
  const std::vector<Object> objects = {
      Pruned(Snapshot("old", 5, 50)),    Pruned(Segment(6, 10, 60, 100)),
      Pruned(Snapshot("base", 10, 100)), Pruned(Segment(11, 20, 110, 200)),
      Pinned(Segment(21, 30, 210, 300)), Pruned(Segment(31, 40, 310, 400))};
  EXPECT_EQ(Revived(objects), "base segment-11-20");
  EXPECT_EQ(Revived(objects, "base"), "old segment-6-10 segment-11-20");
  EXPECT_EQ(Revived(objects, "segment-11-20"), "");
}

TEST(Pins, ASegmentRevivesASnapshotOnlyIfNoOtherLeadsToIt) {
  const Object pin = Pinned(Segment(11, 20, 110, 200));
  EXPECT_EQ(Revived({pin, Pruned(Snapshot("at", 20, 200))}), "at");
  EXPECT_EQ(Revived({pin, Pruned(Full(15, 25, 250))}), "full-25-250");
  EXPECT_EQ(Revived({Snapshot("below", 10, 100), pin, Pruned(Snapshot("at", 20, 200))}), "");
}

TEST(Pins, ASnapshotRevivesABundleOnlyIfNoOtherHasItsKey) {
  const Object pin = Pinned(SnapshotWithKey1());
  const Object bundle = Pruned(Bundle("bundle", 0, {kKey1}));
  EXPECT_EQ(Revived({bundle, pin, Bundle("next", kHour, {kKey2})}), "bundle");
  EXPECT_EQ(Revived({bundle, pin, Bundle("next", kHour, {kKey1})}), "");
  EXPECT_EQ(Revived({bundle, Pruned(pin)}, pin.name), "");
}

TEST(Pins, ABundleWithUnrecordedKeysIsRevivedUnlessAnIdenticalOneStays) {
  const auto revived = [](const char* pruned_sha256, const char* staying_sha256) {
    Object pruned = Pruned(NumberedBundle(1, 100)), staying = NumberedBundle(2, 200);
    pruned.plain_sha256 = pruned_sha256;
    staying.plain_sha256 = staying_sha256;
    return Revived({pruned, staying, Pinned(SnapshotWithKey1())});
  };
  EXPECT_EQ(revived("aa", "aa"), "");
  EXPECT_EQ(revived("aa", "bb"), "Z-1");
  EXPECT_EQ(revived("", ""), "Z-1");
}

TEST(Pins, ARollUpIsRevivedAsAWhole) {
  EXPECT_EQ(
      Revived({Pruned(Snapshot("old", 5, 50)), Snapshot("base", 10, 100),
               Pruned(RolledInto("inner", Pinned(Segment(11, 20, 110, 200)))),
               Pruned(RolledInto("outer", EmptyRollUp("inner"))),
               Pruned(RolledInto("outer", Segment(21, 30, 210, 300))), Pruned(EmptyRollUp("outer")),
               Pruned(RolledInto("other", Segment(31, 40, 310, 400))),
               Pruned(EmptyRollUp("other"))}),
      "segment-11-20 inner segment-21-30 outer");
}

TEST(Pins, ASegmentRevivesTheKeysOfTheSnapshotThatItNeeds) {
  EXPECT_EQ(Revived({Pruned(Bundle("bundle", 0, {kKey1})), Pruned(SnapshotWithKey1()),
                     Pinned(Segment(11, 20, kMonday + 70, kMonday + 80)),
                     Bundle("next", kHour, {kKey2})}),
            "bundle snapshot");
}

}  // namespace
}  // namespace catalog
