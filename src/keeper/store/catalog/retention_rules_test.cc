// Each rule of retention.h by itself: what it keeps, up to which boundary, and the reason it gives.
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "base/testing.h"
#include "catalog/coverage.h"
#include "catalog/objects_for_test.h"
#include "catalog/plan.h"
#include "catalog/retention.h"
#include "catalog/test_inventory.h"
#include "catalog/windows.h"

namespace catalog {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::Not;

// A plan by names, so that it outlasts its inventory.
struct Outcome {
  std::string deleted;                     // separated by blanks
  std::map<std::string, std::string> why;  // an object stays or goes
};

Outcome Retained(const std::vector<Object>& objects, RetentionPolicy policy = {}) {
  policy.clock_is_right = true;
  const Inventory inventory = WithTimelines(objects);
  const RetentionPlan plan = Retain(At(kMonday + 100 * kDay), inventory, policy);
  EXPECT_EQ(plan.stopped, "");
  Outcome outcome;
  for (const Kept& kept : plan.keeps) outcome.why[kept.object->name] = kept.why;
  for (const Deletion& deletion : plan.deletions) {
    outcome.deleted += (outcome.deleted.empty() ? "" : " ") + deletion.name;
    outcome.why[deletion.name] = deletion.why;
  }
  return outcome;
}

// Later than all others, so that the recovery window keeps none of them.
Object LastSnapshot() { return Snapshot("last", 1000, kMonday + 50 * kDay); }

TEST(RetentionRules, AnEmptyInventoryHasAnEmptyPlan) {
  const RetentionPlan plan = Retain(At(100), {}, {.window = At(10), .hourly = 1});
  EXPECT_EQ(plan.stopped, "");
  EXPECT_TRUE(plan.keeps.empty());
  EXPECT_TRUE(plan.deletions.empty());
}

TEST(RetentionRules, AStoppedPlanListsWhatIsNotPruned) {
  const Inventory inventory = Of({Pruned(Snapshot("a", 1, 100)), Doubted(Snapshot("b", 2, 200))});
  const RetentionPlan plan = Retain(At(200), inventory, {});
  EXPECT_EQ(WhyKept(plan, "a"), "not kept");
  EXPECT_EQ(WhyKept(plan, "b"), "retention is stopped");
}

TEST(RetentionRules, AnEndedTimelineStaysWhileItReachesIntoTheWindow) {
  const Object ended = Snapshot("ended", 5, 100), current = OnTimeline(kSecond, Full(1, 1, 400));
  EXPECT_EQ(Retained({ended, current}, {.window = At(300)}).deleted, "");
  EXPECT_EQ(Retained({ended, current}, {.window = At(299)}).deleted, "ended");
  EXPECT_EQ(Retained({Snapshot("ended", 5, 400), current}).deleted, "ended");
}

TEST(RetentionRules, OnlyTheCurrentTimelineKeepsANewestPointBeforeTheWindow) {
  std::vector<Object> objects = {Snapshot("point", 5, 100), Damaged(Segment(6, 9, 110, 400))};
  EXPECT_EQ(Retained(objects, {.window = At(200)}).deleted, "");
  objects.push_back(OnTimeline(kSecond, Full(1, 1, 400)));
  EXPECT_EQ(Retained(objects, {.window = At(200)}).deleted, "point");
}

TEST(RetentionRules, TheSegmentWithTheWindowsFirstRevisionStaysUnlessASnapshotIsThere) {
  const auto beside = [](const Object& snapshot) {
    return Retained(
        {snapshot, Segment(11, 19, 110, 190), Segment(20, 20, 200, 200), Segment(21, 30, 210, 300)},
        {.window = At(100)});
  };
  const Outcome below = beside(Full(10, 10, 100));
  EXPECT_EQ(below.why.at("segment-11-19"), "leads to the recovery window");
  EXPECT_EQ(below.why.at("segment-20-20"), "in the recovery window");
  EXPECT_EQ(beside(Full(20, 20, 200)).deleted, "segment-11-19 segment-20-20");
  EXPECT_EQ(beside(Full(15, 30, 300)).deleted, "segment-11-19");
}

TEST(RetentionRules, AnIdleClusterKeepsTheSnapshotInForceWhenTheWindowBegan) {
  const Object a = Snapshot("a", 7, 100), b = WrittenBy("w2", Snapshot("b", 7, 200)),
               c = Snapshot("c", 7, 400);
  EXPECT_EQ(Retained({a, b, c}).deleted, "a b");
  EXPECT_EQ(Retained({a, b, c}, {.window = At(199)}).deleted, "a");
  EXPECT_EQ(Retained({b, a, c}, {.window = At(199)}).deleted, "a");
  EXPECT_EQ(Retained({b, Named(b, "logged later"), c}, {.window = At(199)}).deleted, "b");
  EXPECT_EQ(Retained({a, b, c}, {.window = At(199)}).why.at("b"),
            "the recovery window begins with it");
  EXPECT_EQ(Retained({a, b, c}, {.window = At(200)}).why.at("b"),
            "one of the newest in the recovery window");
}

TEST(RetentionRules, ThinningLeavesOneSnapshotAPeriodAndAllOfTheLast) {
  Object segment = Segment(11, 60, 1001, 1200);
  segment.reread = At(1200);
  const std::vector<Object> objects = {
      Snapshot("old", 5, 900), Snapshot("base", 10, 1000), segment,
      Snapshot("a", 20, 1010), Snapshot("b", 30, 1020),    Snapshot("c", 40, 1100),
      Snapshot("d", 50, 1101), Snapshot("e", 60, 1200)};
  const Outcome thinned = Retained(objects, {.window = At(195), .thin_every = At(100)});
  EXPECT_EQ(thinned.deleted, "old a c");
  EXPECT_THAT(thinned.why.at("old"), HasSubstr("no retention tier"));
  EXPECT_THAT(thinned.why.at("a"), HasSubstr("thinned"));
  EXPECT_THAT(thinned.why.at("b"), HasSubstr("quick to restore"));
  EXPECT_THAT(thinned.why.at("d"), HasSubstr("one of the newest"));

  const Outcome all = Retained(objects, {.window = At(195), .thin_every = At(0)});
  EXPECT_EQ(all.deleted, "old");
  EXPECT_EQ(all.why.at("a"), "in the recovery window");
}

TEST(RetentionRules, OfTwoSnapshotsThatHoldTheSameOnlyOneIsThinned) {
  std::vector<Object> objects = {Snapshot("a", 20, 1010), Snapshot("b", 20, 1020),
                                 Full(30, 30, 1030), Full(40, 40, 1200)};
  const RetentionPolicy policy{.window = At(500), .thin_every = At(100)};
  EXPECT_EQ(Retained(objects, policy).deleted, "a");
  objects[0].pinned = true;
  EXPECT_EQ(Retained(objects, policy).deleted, "b");
}

TEST(RetentionRules, ThinningChangesTheBaseOfARevisionOnlyAmongSoundSnapshots) {
  Object segment = Segment(21, 70, 1011, 1300);
  segment.reread = At(1300);
  for (unsigned distrusted = 0; distrusted < 32; ++distrusted) {
    std::vector<Object> objects = {segment, Full(70, 70, 1300)};
    for (int i = 0; i < 5; ++i) {
      const Object snapshot = Snapshot(std::to_string(i), 20 + 10 * i, 1010 + 40 * i);
      objects.push_back(((distrusted >> i) & 1) != 0 ? Distrusted(snapshot) : snapshot);
    }
    const auto bases = [&] {
      const Inventory inventory = WithTimelines(objects);
      const Parts parts = PartsOf(inventory, segment.timeline);
      std::vector<std::string> names;
      for (int64_t revision = 1; revision <= 70; ++revision) {
        const Object* base = ChooseBase(parts, Archived(parts.segments), revision);
        names.push_back(base == nullptr ? "none" : base->suspect.empty() ? "sound" : base->name);
      }
      return names;
    };
    const std::vector<std::string> before = bases();
    const Outcome outcome = Retained(objects, {.window = At(500), .thin_every = At(100)});
    std::erase_if(objects, [&](const Object& o) {
      return outcome.deleted.find(o.name) != std::string::npos;
    });
    EXPECT_EQ(bases(), before) << "distrusted: " << distrusted << ", deleted: " << outcome.deleted;
  }
}

TEST(RetentionRules, EachTierCountsItsOwnPeriods) {
  const std::vector<Object> objects = {
      Snapshot("july", 1, kMonday - 20 * kDay), Snapshot("sunday", 2, kMonday - 1),
      Snapshot("monday", 3, kMonday), Snapshot("tuesday", 4, kMonday + kDay),
      Full(5, 5, kMonday + kDay + kHour)};
  EXPECT_EQ(Retained(objects, {.hourly = 2}).deleted, "july sunday monday");
  EXPECT_EQ(Retained(objects, {.daily = 2}).deleted, "july sunday tuesday");
  EXPECT_EQ(Retained(objects, {.weekly = 2}).deleted, "july monday tuesday");
  EXPECT_EQ(Retained(objects, {.monthly = 2}).deleted, "sunday monday tuesday");
}

TEST(RetentionRules, ATierPrefersTrustedThenLaterThenHigherThenProvenSnapshots) {
  const auto deleted = [](const Object& a, const Object& b) {
    return Retained({a, WrittenBy("w2", b), Proven(LastSnapshot())}, {.hourly = 2}).deleted;
  };
  const Object pairs[][2] = {
      {Full(1, 5, 100), Distrusted(Snapshot("worse", 6, 200))},
      {Full(1, 5, 101), Snapshot("worse", 6, 100)},
      {Full(1, 6, 100), Proven(Snapshot("worse", 5, 100))},
      {Proven(Full(1, 5, 100)), Snapshot("worse", 5, 100)},
  };
  for (const auto& [better, worse] : pairs) {
    EXPECT_EQ(deleted(better, worse), "worse");
    EXPECT_EQ(deleted(worse, better), "worse");
  }
  EXPECT_EQ(deleted(Full(1, 5, 100), Snapshot("duplicate", 5, 100)), "duplicate");
}

TEST(RetentionRules, ATierKeepsASnapshotOfEachTimelineInAPeriod) {
  EXPECT_EQ(
      Retained({Snapshot("a", 5, 100), Snapshot("b", 6, 200), OnTimeline(kSecond, Full(1, 1, 300))},
               {.hourly = 1})
          .deleted,
      "a");
}

TEST(RetentionRules, ATierServesBothOfTwoClocksThatContradict) {
  const Outcome outcome = Retained({Snapshot("a", 1, kMonday), Snapshot("behind", 2, 100),
                                    Segment(3, 3, kMonday + kDay, kMonday + kDay), LastSnapshot()},
                                   {.daily = 2});
  EXPECT_EQ(outcome.why.at("a"), "newest of the day 2026-08-10");
  EXPECT_EQ(outcome.why.at("behind"), "newest of the day 2026-08-11");
}

TEST(RetentionRules, ProvenSnapshotsOfLaterTimelinesAreNewer) {
  const Outcome outcome = Retained(
      {Proven(Snapshot("a", 10, 100)), Proven(Snapshot("b", 20, 200)),
       OnTimeline(kSecond, Proven(Snapshot("c", 2, 300))), OnTimeline(kSecond, LastSnapshot())},
      {.keep_proven = 2});
  EXPECT_EQ(outcome.deleted, "a");
  EXPECT_EQ(outcome.why.at("b"), "one of the newest 2 proven snapshots");
  EXPECT_EQ(outcome.why.at("c"), "the newest proven snapshot");
}

TEST(RetentionRules, AnIdleClusterKeepsItsLatestProvenSnapshots) {
  const Object a = Proven(Snapshot("a", 7, 100)), b = Proven(Snapshot("b", 7, 200)),
               c = Proven(Snapshot("c", 7, 300));
  EXPECT_EQ(Retained({a, b, c, LastSnapshot()}, {.keep_proven = 2}).deleted, "a");
  EXPECT_EQ(Retained({a, b, c, Named(c, "duplicate"), LastSnapshot()}).deleted, "a b duplicate");
}

TEST(RetentionRules, AnotherKeepersStoreKeepsItsNewestTrustedSnapshotForAWeek) {
  const auto elsewhere = [](const char* name, const char* writer, int64_t seconds) {
    Object snapshot = WrittenBy(writer, Snapshot(name, 5, seconds));
    snapshot.stores = {"other disk"};
    return snapshot;
  };
  const Object a = elsewhere("a", "w2", 100), b = elsewhere("b", "w3", 200), own = Full(9, 9, 300);
  EXPECT_EQ(Retained({a, own}).why.at("a"), "the newest snapshot in a store");
  EXPECT_EQ(Retained({b, a, own}).deleted, "a");
  EXPECT_EQ(Retained({a, Distrusted(b), own}).deleted, "b");
  EXPECT_EQ(Retained({WrittenBy("w1", a), own}).deleted, "a");
  EXPECT_EQ(Retained({a, Full(9, 9, 99 + 7 * kDay)}).deleted, "");
  EXPECT_EQ(Retained({a, Full(9, 9, 100 + 7 * kDay)}).deleted, "a");
}

TEST(RetentionRules, APinKeepsNoMoreThanItNeeds) {
  const Object base = Snapshot("base", 10, 100), pin = Pinned(Segment(11, 20, 110, 200));
  const Object at = Snapshot("at", 20, 200), last = LastSnapshot();
  EXPECT_EQ(Retained({Pinned(base), last}).why.at("base"), "pinned");
  EXPECT_EQ(Retained({pin, last}).why.at(pin.name), "pinned");
  EXPECT_EQ(Retained({base, pin, at, last}).deleted, "base");
  EXPECT_EQ(Retained({Pruned(pin), at, last}).deleted, "at");
  EXPECT_EQ(Retained({base, pin, OnTimeline(kSecond, at), OnTimeline(kSecond, last)}).deleted,
            "at");
}

TEST(RetentionRules, APinnedSuspectKeepsWhatItsRevisionIsRestoredFrom) {
  const auto deleted = [](const Object& pin) {
    return Retained({Snapshot("base", 10, 100), Named(Segment(11, 20, 110, 200), "segment"),
                     Pinned(pin), LastSnapshot()})
        .deleted;
  };
  EXPECT_EQ(deleted(Snapshot("at", 20, 200)), "base segment");
  EXPECT_EQ(deleted(Distrusted(Snapshot("at", 20, 200))), "");
}

TEST(RetentionRules, APeriodWithoutASoundSnapshotKeepsOneOfEachMember) {
  std::vector<Object> objects;
  for (const int i : {2, 3, 4, 5}) {
    objects.push_back(Distrusted(Snapshot(std::to_string(i), i, 100 * i)));
    objects.back().member_id = i < 4 ? 1 : 2;
  }
  objects.push_back(LastSnapshot());
  EXPECT_EQ(Retained(objects, {.hourly = 2}).deleted, "2 4");
  EXPECT_EQ(Retained(objects, {.hourly = 1}).deleted, "2 3 4 5");
  objects.front().suspect.clear();
  EXPECT_EQ(Retained(objects, {.hourly = 2}).deleted, "3 4 5");
}

TEST(RetentionRules, WhatAClockThatIsStillBehindDatedStays) {
  const auto why = [](const Object& object) {
    return Retained({Full(1, 1, 200), NumberedBundle(1, 300), object}).why.at(object.name);
  };
  const auto behind = HasSubstr("a clock that was behind");
  EXPECT_THAT(why(Full(2, 2, 100)), behind);
  EXPECT_THAT(why(NumberedBundle(2, 199)), behind);
  EXPECT_THAT(why(NumberedBundle(2, 200)), Not(behind));
  EXPECT_THAT(why(Full(2, 2, kMonday + 900 * kDay)), Not(behind));
  EXPECT_EQ(why(Segment(2, 3, 100, 110)), "in the recovery window");
}

TEST(RetentionRules, WhatIsDamagedEverywhereStaysForTheWindow) {
  const Object damaged = Damaged(Snapshot("a", 1, 100));
  for (const Object& object : {damaged, Unstored(damaged)}) {
    const std::vector<Object> objects = {object, Full(2, 2, 300)};
    EXPECT_THAT(Retained(objects, {.window = At(200)}).why.at("a"),
                HasSubstr("may still be repaired"));
    const Outcome expired = Retained(objects, {.window = At(199)});
    EXPECT_EQ(expired.deleted, "a");
    EXPECT_THAT(expired.why.at("a"), HasSubstr("damaged everywhere, and older"));
  }
}

TEST(RetentionRules, TheNewestIntactDrillStays) {
  const Outcome outcome = Retained({Drill("a", 100), Drill("c", 300), Drill("duplicate", 300),
                                    Drill("b", 200), Damaged(Drill("d", 400)), LastSnapshot()});
  EXPECT_EQ(outcome.deleted, "a duplicate b d");
  EXPECT_EQ(outcome.why.at("c"), "the newest drill");
  EXPECT_EQ(outcome.why.at("a"), "older than every point");
}

TEST(RetentionRules, DrillsStayFromTheOldestKeptSnapshotOn) {
  EXPECT_EQ(Retained({NumberedBundle(1, 50), Pruned(Unstored(Full(1, 1, 100))), Drill("a", 199),
                      Pinned(Full(2, 2, 200)), Drill("b", 200), Drill("c", 300), LastSnapshot()})
                .deleted,
            "a");
}

TEST(RetentionRules, BundlesStayThatWereInForceDuringTheWindow) {
  const Outcome outcome =
      Retained({Bundle("a", 0, {}), Full(1, 1, kMonday + 10), Bundle("b", 100, {}),
                Bundle("c", 100, {}), Bundle("d", 101, {}), Bundle("e", 200, {}),
                Incomplete(Bundle("f", 250, {})), Segment(2, 2, kMonday + 300, kMonday + 300)},
               {.window = At(200)});
  EXPECT_EQ(outcome.deleted, "b");
  EXPECT_EQ(outcome.why.at("a"), "belongs to a point that is kept");
  EXPECT_EQ(outcome.why.at("b"), "belongs to no point that is kept");
  EXPECT_EQ(outcome.why.at("c"), "in force during the recovery window");
  EXPECT_EQ(outcome.why.at("d"), "in force during the recovery window");
  EXPECT_THAT(outcome.why.at("e"), HasSubstr("the newest whole bundle"));
  EXPECT_THAT(outcome.why.at("f"), HasSubstr("the newest bundle"));
}

TEST(RetentionRules, AnIncompleteBundleStaysSoAlthoughEachHasAnotherWriter) {
  std::vector<Object> objects = {
      WrittenBy("a", Bundle("whole", 0, {})), WrittenBy("b", Incomplete(Bundle("link", 10, {}, 5))),
      WrittenBy("c", Bundle("between", 20, {}, 5)), WrittenBy("d", Bundle("newest", 30, {}, 5))};
  EXPECT_EQ(Retained(objects).deleted, "between");
  objects.erase(objects.begin() + 2);
  EXPECT_EQ(BundleRisks(Of(objects), nullptr, At(kHour), {}).size(), 1u);
}

TEST(RetentionRules, ABundleStaysWithAKeptSnapshotOrAPinnedSegment) {
  const auto deleted = [](const Object& point) {
    return Retained({NumberedBundle(1, 50), point, NumberedBundle(2, 300), LastSnapshot()}).deleted;
  };
  EXPECT_EQ(deleted(Snapshot("expired", 1, 100)), "Z-1 expired");
  EXPECT_EQ(deleted(Unstored(Full(1, 1, 100))), "");
  EXPECT_EQ(deleted(Pinned(Segment(1, 5, 100, 200))), "");
  EXPECT_EQ(deleted(Unstored(Segment(1, 5, 100, 200))), "Z-1");
  EXPECT_EQ(deleted(Pinned(Drill("drill", 100))), "Z-1");
}

TEST(RetentionRules, EveryKeyStaysWhileTheWindowReachesBelowARestoredClustersFirstSnapshot) {
  std::vector<Object> objects = {Bundle("a", 0, {kKey1}), Bundle("b", 100, {kKey1}),
                                 Bundle("c", 200, {kKey2}), Full(1, 10, kMonday + kHour)};
  EXPECT_EQ(Retained(objects, {.window = At(60)}).deleted, "a b") << "never restored";
  objects.back().timeline = kSecond;
  const Outcome restored = Retained(objects, {.window = At(60)});
  EXPECT_EQ(restored.deleted, "a");
  EXPECT_THAT(restored.why.at("b"), HasSubstr("the restored cluster may have used"));
  EXPECT_EQ(Retained(objects).deleted, "a b") << "the window begins at the snapshot";
  objects.back().pinned = true;
  objects.push_back(OnTimeline(kThird, LastSnapshot()));
  EXPECT_EQ(Retained(objects, {.window = At(60)}).deleted, "a b") << "its timeline has ended";
}

TEST(RetentionRules, TheBundleStaysThatShowsSmallerOnesToBeWhole) {
  // Named after their number of files; the fewer, the later.
  const auto files = [](uint32_t count) {
    return Bundle(std::to_string(count), 100 - count, {}, count);
  };
  const Object first = Pinned(files(40));
  EXPECT_EQ(Retained({files(40), files(25), files(15)}).deleted, "40 25");
  EXPECT_EQ(Retained({first, files(25), files(20)}).deleted, "25");
  const Outcome gradual =
      Retained({first, files(30), files(25), Incomplete(files(22)), files(15), files(14)});
  EXPECT_EQ(gradual.deleted, "30 22 15");
  EXPECT_THAT(gradual.why.at("25"), HasSubstr("fewer files are whole"));
  Object annotated = files(10);
  annotated.note = "intended";
  EXPECT_EQ(Retained({first, files(30), annotated, files(9), files(8)}).deleted, "30 9");
}

TEST(RetentionRules, RollUpsThatShareSegmentsStayTogether) {
  Object shared = RolledInto("b", Segment(1, 5, 10, 50));
  shared.held["disk"] = {.name = "a", .offset = 0};
  std::vector<Object> objects = {EmptyRollUp("a"),
                                 EmptyRollUp("b"),
                                 shared,
                                 RolledInto("b", Pinned(Segment(6, 9, 60, 90))),
                                 Segment(10, 12, 100, 120),
                                 LastSnapshot()};
  const Outcome together = Retained(objects);
  EXPECT_EQ(together.deleted, "segment-10-12");
  EXPECT_EQ(together.why.at("a"), "holds segments that are kept");
  EXPECT_EQ(together.why.at("segment-6-9"), "pinned");
  EXPECT_EQ(together.why.at("segment-10-12"), "older than the recovery window");
  objects[2].pruned = true;
  EXPECT_EQ(Retained(objects).why.at("a"), "holds nothing that is needed");
}

TEST(RetentionRules, ABlockHasNoNameOfItsOwnToDelete) {
  Object block = RolledInto("roll-up", Segment(1, 5, 10, 50));
  block.segments = 3;
  const Inventory inventory =
      Of({block, Snapshot("old", 5, 50), RolledInto("roll-up", Segment(6, 9, 60, 90)),
          EmptyRollUp("roll-up"), LastSnapshot()});
  const RetentionPlan plan = Retain(LastSnapshot().last_seen.to, inventory, {});
  ASSERT_THAT(Deleted(plan), ElementsAre("roll-up", "old"));
  EXPECT_THAT(plan.deletions[0].names, ElementsAre("roll-up", "segment-6-9"));
  EXPECT_EQ(NamesOf(plan.deletions[0].objects), "roll-up segment-1-5 segment-6-9");
  EXPECT_THAT(plan.deletions[1].names, ElementsAre("old"));
}

}  // namespace
}  // namespace catalog
