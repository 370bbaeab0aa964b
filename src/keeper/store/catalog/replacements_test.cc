#include "catalog/replacements.h"

#include <string>
#include <vector>

#include "base/testing.h"
#include "catalog/objects_for_test.h"
#include "catalog/test_inventory.h"

namespace catalog {
namespace {

std::string Replacing(const Object& object, const std::vector<Object>& staying,
                      const std::vector<Object>& going = {}) {
  Inventory inventory = WithTimelines(staying);
  inventory.objects.insert(inventory.objects.end(), going.begin(), going.end());
  inventory.objects.push_back(object);
  RetentionPlan plan;
  for (size_t i = 0; i < staying.size(); ++i)
    plan.keeps.push_back({.object = &inventory.objects[i]});
  return NamesOf(Replacements(inventory, plan).Of(inventory.objects.back()));
}

Object BundleOfHour(int64_t hour, const KeyNames& keys = {}) {
  return Bundle(std::to_string(hour), hour * kHour, keys);
}

TEST(Replacements, OfASegmentIsTheNextSnapshotElseTheNewest) {
  const Object segment = Segment(11, 20, 110, 200);
  const Object below = Snapshot("below", 10, 100), at = Snapshot("at", 20, 200),
               above = Snapshot("above", 30, 300);
  const Object restored = OnTimeline(kSecond, Snapshot("restored", 2, 400));
  EXPECT_EQ(Replacing(segment, {below, at, above}), "at");
  EXPECT_EQ(Replacing(segment, {below, above, restored}, {at}), "above");
  EXPECT_EQ(Replacing(segment, {below, Segment(11, 25, 110, 250), above}), "above");
  EXPECT_EQ(Replacing(segment, {below, restored}), "restored");
  EXPECT_EQ(Replacing(segment, {Snapshot("old", 5, 50), below, Damaged(restored)}), "below");
  EXPECT_EQ(Replacing(segment, {Damaged(above)}), "");
}

TEST(Replacements, FindTheSegmentsThatARewrapMovedOutOfARollUp) {
  const auto rewrapped = [](const std::string& name, int64_t first, int64_t last) {
    Object segment = Segment(first, last, 10 * first, 10 * last);
    segment.name = name;
    segment.rewrapped = At(500);
    return segment;
  };
  const Inventory inventory =
      WithTimelines({rewrapped("before", 6, 11), rewrapped("moved", 11, 20),
                     Segment(12, 15, 120, 150), rewrapped("after", 20, 21)});
  RetentionPlan plan;
  for (const Object& object : inventory.objects) plan.keeps.push_back({.object = &object});
  Object roll_up = Segment(11, 20, 110, 200);
  EXPECT_EQ(NamesOf(Replacements(inventory, plan).MovedOutOf(roll_up)), "");
  roll_up.kind = Kind::kRollUp;
  EXPECT_EQ(NamesOf(Replacements(inventory, plan).MovedOutOf(roll_up)), "moved");
  EXPECT_EQ(NamesOf(Replacements(inventory, {}).MovedOutOf(roll_up)), "");
}

TEST(Replacements, OfAnUnknownTimelineIsTheNewestSnapshot) {
  const Inventory inventory = Of({Snapshot("newest", 10, 100)});
  const Replacements replacements(inventory, Retain(At(100), inventory, {}));
  EXPECT_EQ(NamesOf(replacements.Of(OnTimeline(kSecond, Full(1, 5, 50)))), "newest");
}

TEST(Replacements, OfASnapshotIncludeWhatRestoresItsRevision) {
  const Object snapshot = Full(20, 20, 200), segment = Segment(11, 20, 110, 200);
  const Object below = Snapshot("below", 10, 100), above = Snapshot("above", 30, 300);
  EXPECT_EQ(Replacing(snapshot, {below, segment, above}), "above below segment-11-20");
  EXPECT_EQ(Replacing(snapshot, {below, segment}), "below segment-11-20");
  EXPECT_EQ(Replacing(snapshot, {below, above}, {segment}), "above");
  EXPECT_EQ(Replacing(snapshot, {below, segment, Snapshot("at", 20, 210)}), "at");
  EXPECT_EQ(Replacing(snapshot, {above, Full(15, 40, 400)}), "above full-40-400");
}

TEST(Replacements, IncludeASoundSnapshotBesideASuspectOne) {
  const Object old = Snapshot("old", 10, 100), next = Snapshot("next", 20, 200),
               later = Snapshot("later", 30, 300);
  const Object restored = OnTimeline(kSecond, Snapshot("restored", 2, 400));
  EXPECT_EQ(Replacing(old, {Distrusted(next), later, restored}), "next later");
  EXPECT_EQ(Replacing(old, {Doubted(next), later, restored}), "next restored");
  EXPECT_EQ(Replacing(old, {Distrusted(next)}), "next");
}

TEST(Replacements, OfADrillAreNone) {
  EXPECT_EQ(Replacing(Drill("old", 50), {Full(1, 10, 100), Drill("new", 150)}), "");
}

TEST(Replacements, OfABundleIsTheNextElseThePrevious) {
  const Object bundle = BundleOfHour(5);
  EXPECT_EQ(
      Replacing(bundle, {BundleOfHour(4), BundleOfHour(7), BundleOfHour(8)}, {BundleOfHour(6)}),
      "7");
  EXPECT_EQ(Replacing(bundle, {Named(bundle, "twin"), BundleOfHour(7)}), "twin");
  EXPECT_EQ(Replacing(bundle, {BundleOfHour(1), BundleOfHour(2)}), "2");
  EXPECT_EQ(Replacing(bundle, {Full(1, 10, 100)}), "");
}

TEST(Replacements, OfABundleIncludeOneWithEachKey) {
  EXPECT_EQ(Replacing(BundleOfHour(5, {kKey1, kKey2}),
                      {BundleOfHour(1, {kKey1}), BundleOfHour(2, {kKey1}), BundleOfHour(6),
                       BundleOfHour(7, {kKey3}), BundleOfHour(8, {kKey2})}),
            "6 8 2");
}

TEST(Replacements, OfABundleIncludeAWholeOne) {
  for (const Object& bundle : {BundleOfHour(5), NumberedBundle(0, kMonday)}) {
    EXPECT_EQ(Replacing(bundle, {Incomplete(BundleOfHour(6)), Incomplete(BundleOfHour(7)),
                                 BundleOfHour(8), BundleOfHour(9)}),
              "6 8");
    EXPECT_EQ(Replacing(bundle, {BundleOfHour(6), Incomplete(BundleOfHour(7)), BundleOfHour(8)}),
              "6");
  }
}

TEST(Replacements, OfABundleAreOfItsWriterElseOfItsHost) {
  const auto from = [](const char* host, const char* writer, int64_t hour) {
    Object bundle = WrittenBy(writer, BundleOfHour(hour));
    bundle.host = host;
    return bundle;
  };
  const std::vector<Object> staying = {from("", "w1", 6), from("cp2", "w2", 7),
                                       from("cp3", "w3", 8)};
  EXPECT_EQ(Replacing(Pruned(from("cp2", "w3", 5)), staying), "8");
  EXPECT_EQ(Replacing(Pruned(from("cp2", "w4", 5)), staying), "7");
  EXPECT_EQ(Replacing(Pruned(from("cp4", "w4", 5)), staying), "");
  EXPECT_EQ(Replacing(Pruned(from("", "w4", 5)), staying), "");
}

}  // namespace
}  // namespace catalog
