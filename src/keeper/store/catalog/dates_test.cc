#include "catalog/dates.h"

#include <cstdint>
#include <vector>

#include "base/testing.h"
#include "catalog/objects_for_test.h"
#include "catalog/test_inventory.h"

namespace catalog {
namespace {

Object Taken(int64_t revision, int64_t seconds) { return Full(revision, revision, seconds); }

TEST(Dates, MovesADoubtedDateUpToTheNextThatIsNot) {
  const struct {
    const char* what;
    std::vector<Object> objects;
    std::vector<int64_t> seconds;
  } cases[] = {
      {"listed in another order", {Taken(2, 200), Taken(1, 100)}, {200, 100}},
      {"within the error bar", {Taken(1, 100), Taken(2, 99), Taken(3, 300)}, {100, 99, 300}},
      {"behind", {Taken(1, 100), Taken(2, 98), Taken(3, 300), Taken(4, 400)}, {100, 300, 300, 400}},
      {"behind, and the last", {Taken(1, 100), Taken(2, 50)}, {100, 1000}},
      {"ahead", {Taken(1, 100), Taken(2, 5000), Taken(3, 300)}, {100, 5000, 300}},
      {"undated", {Taken(1, 0), Taken(2, 200)}, {200, 200}},
      {"behind another writer", {Taken(1, 200), WrittenBy("w2", Taken(2, 100))}, {200, 1000}},
      {"one revision, one log", {Taken(1, 200), Taken(1, 100), Taken(2, 300)}, {200, 300, 300}},
      {"one revision, two logs", {Taken(1, 200), WrittenBy("w2", Taken(1, 100))}, {200, 100}},
      {"never before its predecessor began",
       {Taken(1, 200), Taken(1, 100), WrittenBy("w2", Taken(1, 150))},
       {200, 199, 150}},
      {"behind an earlier timeline",
       {Taken(9, 200), OnTimeline(kSecond, Taken(1, 100))},
       {200, 1000}},
      {"followed by a timeline",
       {Taken(8, 200), Taken(9, 100), OnTimeline(kSecond, Taken(1, 300))},
       {200, 300, 300}},
      {"followed by a segment",
       {Taken(1, 100), Taken(2, 50), Segment(3, 9, 200, 300)},
       {100, 200, 300}},
      {"set back within a segment", {Segment(1, 5, 200, 100), Taken(6, 300)}, {300, 300}},
      {"before its revision came",
       {WrittenBy("w2", Taken(5, 100)), Segment(1, 5, 50, 200)},
       {1000, 200}},
      {"a drill dates nothing", {OfKind(Kind::kDrill, Taken(1, 500)), Taken(2, 200)}, {500, 200}},
      {"bundles have an order of their own",
       {Taken(1, 500), NumberedBundle(1, 200), NumberedBundle(2, 100), NumberedBundle(3, 300)},
       {500, 200, 300, 300}},
      {"no snapshot dates a bundle",
       {Taken(1, 500), NumberedBundle(1, 200), NumberedBundle(2, 100)},
       {500, 200, 1000}},
  };
  for (const auto& one : cases) {
    const Inventory inventory = WithTimelines(one.objects);
    const Dates dates(At(1000), inventory);
    std::vector<int64_t> seconds;
    for (const Object& object : inventory.objects) seconds.push_back(dates.Of(object) / At(1));
    EXPECT_EQ(seconds, one.seconds) << one.what;
  }
}

TEST(Dates, ADoubtedDateIsUnknownUntilSomethingFollowsIt) {
  Inventory inventory = Of({Taken(1, 100), Taken(2, 50)});
  const Dates alone(At(1000), inventory);
  EXPECT_FALSE(alone.Unknown(inventory.objects[0]));
  EXPECT_TRUE(alone.Unknown(inventory.objects[1]));
  EXPECT_EQ(alone.SurelyAt(kFirst, At(1000)), 1);
  EXPECT_TRUE(alone.Reaches(kFirst, At(1000)));

  inventory.watched[kFirst] = {2, At(400)};
  const Dates followed(At(1000), inventory);
  EXPECT_FALSE(followed.Unknown(inventory.objects[1]));
  EXPECT_EQ(followed.Of(inventory.objects[1]), At(400));
  EXPECT_EQ(followed.SurelyAt(kFirst, At(99)), 0);
  EXPECT_EQ(followed.SurelyAt(kFirst, At(399)), 1);
  EXPECT_EQ(followed.SurelyAt(kFirst, At(400)), 2);
  EXPECT_TRUE(followed.Reaches(kFirst, At(400)));
  EXPECT_FALSE(followed.Reaches(kFirst, At(401)));
}

TEST(Dates, TheNewestIsNeverInTheFuture) {
  const Inventory inventory = Of({Taken(1, 100), Taken(2, 200)});
  EXPECT_EQ(Dates(At(900), inventory).newest(), At(200));
  EXPECT_EQ(Dates(At(200), inventory).newest(), At(200));
  EXPECT_FALSE(Dates(At(200), inventory).AnyCorrected());
  EXPECT_EQ(Dates(At(199), inventory).newest(), At(100));
  EXPECT_TRUE(Dates(At(199), inventory).AnyCorrected());
  EXPECT_EQ(Dates(At(50), inventory).newest(), At(50));
}

TEST(Dates, AHeartbeatCountsOnlyWithARevision) {
  Inventory inventory = Of({Taken(1, 100)});
  inventory.watched[kFirst] = {0, At(400)};
  EXPECT_EQ(Dates(At(900), inventory).newest(), At(100));
  inventory.watched[kFirst] = {1, At(400)};
  EXPECT_EQ(Dates(At(900), inventory).newest(), At(400));
}

TEST(Dates, ASilenceCountsForADayAtMostAndAPossibleJumpForNothing) {
  const struct {
    std::vector<int64_t> backup_hours;
    bool clock_is_right;
    int64_t span_hours;
    int64_t begin_hour;
  } cases[] = {
      {{100, 172}, true, 24, 148},      {{100, 172}, true, 25, 99},
      {{100, 172}, false, 0, 172},      {{100, 172}, false, 1, 99},
      {{100, 101, 102}, false, 2, 100}, {{100, 102, 107}, true, 1, 106},
      {{100, 102, 107}, false, 1, 101}, {{100, 105, 107}, false, 3, 99},
      {{100, 172, 244}, true, 30, 166},
  };
  for (const auto& one : cases) {
    Inventory inventory = Of({});
    for (const int64_t hour : one.backup_hours)
      inventory.objects.push_back(Taken(hour, hour * kHour));
    EXPECT_EQ(Dates(At(kMonday), inventory).Before(At(one.span_hours * kHour), one.clock_is_right),
              At(one.begin_hour * kHour))
        << "case " << &one - cases;
  }
}

}  // namespace
}  // namespace catalog
