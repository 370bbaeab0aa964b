#include "catalog/plan.h"

#include "base/testing.h"
#include "catalog/objects_for_test.h"
#include "catalog/test_inventory.h"
#include "catalog/timetable.h"

namespace catalog {
namespace {

using absl::StatusCode;
using base::StatusIs;
using testing::AllOf;
using testing::HasSubstr;

RestorePoint PointOf(const Inventory& inventory, const Target& target) {
  const absl::StatusOr<Found> found = Find(inventory, target);
  EXPECT_OK(found);
  if (!found.ok() || !std::holds_alternative<RestorePoint>(*found)) {
    ADD_FAILURE() << "no point";
    return {};
  }
  return std::get<RestorePoint>(*found);
}

InHole HoleOf(const Inventory& inventory, const Target& target) {
  const absl::StatusOr<Found> found = Find(inventory, target);
  EXPECT_OK(found);
  if (!found.ok() || !std::holds_alternative<InHole>(*found)) {
    ADD_FAILURE() << "no hole";
    return {};
  }
  return std::get<InHole>(*found);
}

TEST(Find, TakesUsersAndRolesFromASnapshotOfThatTime) {
  const Inventory quiet = Of({Full(1, 10, 100), Full(1, 10, 200), Full(1, 10, 300)});
  EXPECT_EQ(PointOf(quiet, At(250)).base->name, "full-10-200");
  EXPECT_EQ(PointOf(quiet, int64_t{10}).base->name, "full-10-300");

  const Inventory archived = Of({Full(1, 5, 100), Segment(6, 10, 101, 110), Full(1, 10, 300)});
  EXPECT_EQ(PointOf(archived, At(250)).base->name, "full-5-100");
  EXPECT_EQ(PointOf(archived, At(300)).base->name, "full-10-300");
}

// Two fulls with segments between and after them, one a second.
Inventory Plain() {
  Inventory inventory = Of({Full(5, 10, 110), Segment(8, 20, 108, 120), Segment(21, 30, 121, 130),
                            Full(25, 30, 131), Segment(31, 40, 132, 140)});
  inventory.watched[kFirst] = {42, At(150)};
  return inventory;
}

TEST(Plan, TakesTheNearestFullBelowAndTheSegmentsFromThere) {
  const Inventory inventory = Plain();
  const RestorePoint point = PointOf(inventory, int64_t{22});
  EXPECT_EQ(point.base, &inventory.objects[0]);
  EXPECT_FALSE(point.base_is_above);
  ASSERT_EQ(point.segments.size(), 2u);
  EXPECT_EQ(point.segments[0].first, 11);
  EXPECT_EQ(point.segments[0].last, 20);
  EXPECT_EQ(point.segments[1].first, 21);
  EXPECT_EQ(point.segments[1].last, 22);
  EXPECT_EQ(point.bytes_to_fetch, 1020u);
  EXPECT_EQ(point.revisions_after, 20);
  EXPECT_EQ(point.possibly, 22);
  EXPECT_EQ(point.proven, nullptr);
}

TEST(Plan, NeedsNoSegmentAtAFullsOwnRevisionAndNoneWhereTheFullAboveHoldsIt) {
  const Inventory inventory = Plain();
  EXPECT_TRUE(PointOf(inventory, int64_t{30}).segments.empty());
  EXPECT_EQ(PointOf(inventory, int64_t{30}).base, &inventory.objects[3]);
  const RestorePoint above = PointOf(inventory, int64_t{7});
  EXPECT_EQ(above.base, &inventory.objects[0]);
  EXPECT_TRUE(above.base_is_above);
  EXPECT_TRUE(above.segments.empty());
}

TEST(Plan, LatestIsTheNewestInAStore) {
  const RestorePoint point = PointOf(Plain(), Latest{});
  EXPECT_EQ(point.revision, 40);
  EXPECT_EQ(point.revisions_after, 2);
  EXPECT_EQ(point.time_after, At(10));
  EXPECT_EQ(point.seen.to, At(140));
}

TEST(Plan, PrefersTheFullThatIsNotSuspectAndTheProvenOne) {
  Inventory inventory = Plain();
  inventory.objects[3].suspect = "lost pods";
  RestorePoint point = PointOf(inventory, int64_t{35});
  EXPECT_EQ(point.base, &inventory.objects[0]);
  EXPECT_EQ(point.segments.size(), 3u);
  // Where no other leads there, a suspect one is better than nothing.
  inventory.objects[1].pruned = true;
  EXPECT_EQ(PointOf(inventory, int64_t{35}).base, &inventory.objects[3]);
  // Of two at one revision the proven one, although it is larger.
  inventory = Plain();
  inventory.objects.push_back(Proven(Full(25, 30, 131)));
  inventory.objects.back().stored_bytes = 5000;
  EXPECT_EQ(PointOf(inventory, int64_t{35}).base, &inventory.objects.back());
}

TEST(Plan, NamesTheNewestProofBelowTheTarget) {
  Inventory inventory = Plain();
  inventory.objects[0] = Proven(inventory.objects[0]);
  inventory.objects[3] = Proven(inventory.objects[3]);
  EXPECT_EQ(PointOf(inventory, int64_t{29}).proven, &inventory.objects[0]);
  EXPECT_EQ(PointOf(inventory, int64_t{29}).proof.to, 10);
  EXPECT_EQ(PointOf(inventory, Latest{}).proof.to, 30);
  EXPECT_EQ(PointOf(inventory, int64_t{7}).proven, nullptr);
  inventory.objects[0].proofs[0].method = Proof::Method::kHashOfFile;
  EXPECT_EQ(PointOf(inventory, int64_t{29}).proven, nullptr);
}

TEST(Plan, ATimeIsTheNewestRevisionSurelyThere) {
  const Inventory inventory = Plain();
  // Exactly at a segment's end.
  RestorePoint point = PointOf(inventory, At(120));
  EXPECT_EQ(point.revision, 20);
  // Within the second segment: only 21 is sure, 22 to 29 may have been there, and the segment
  // knows.
  point = PointOf(inventory, At(125));
  EXPECT_EQ(point.revision, 21);
  EXPECT_EQ(point.possibly, 29);
  ASSERT_TRUE(point.refine);
  EXPECT_EQ(point.refine->segment, &inventory.objects[2]);
  EXPECT_EQ(point.refine->first, 22);
  EXPECT_EQ(point.refine->last, 29);
  EXPECT_EQ(point.bytes_to_fetch, 1020u) << "the segment is fetched anyway";
  // The archive saw that nothing was stored after 42, but 41 and 42 are in no store.
  point = PointOf(inventory, At(150));
  EXPECT_EQ(point.revision, 40);
  EXPECT_EQ(point.possibly, 42);
}

TEST(Plan, TheHeadOfAKeeperThatCatchesUpDoesNotDateItsRevision) {
  Inventory inventory = Of({Full(1, 10, 100), Segment(11, 20, 500, 501)});
  inventory.objects[1].first_seen.from = inventory.objects[1].last_seen.from = At(110);
  inventory.watched[kFirst] = {20, At(110)};
  const RestorePoint point = PointOf(inventory, At(200));
  EXPECT_EQ(point.revision, 10);
  EXPECT_EQ(point.possibly, 20);
  EXPECT_EQ(PointOf(inventory, int64_t{20}).seen.to, At(501));
}

TEST(Plan, ATimeAfterTheLastEventIsTheNewestWhereTheArchiveSawIt) {
  Inventory inventory = Plain();
  inventory.watched[kFirst] = {40, At(150)};
  EXPECT_EQ(PointOf(inventory, At(150)).revision, 40);
  EXPECT_EQ(PointOf(inventory, At(145)).possibly, 40);
  EXPECT_THAT(Find(inventory, At(151)),
              StatusIs(StatusCode::kOutOfRange,
                       AllOf(HasSubstr("1970-01-01T00:02:31Z is after 1970-01-01T00:02:30Z"))));
}

TEST(Plan, AMomentThatWasShownTwiceIsTheFirstTimeAndTheBarSpansBoth) {
  const Inventory inventory =
      Of({Full(1, 40, 6'000), Segment(41, 70, 6'450, 8'200), Segment(71, 100, 8'200, 10'000),
          Segment(101, 150, 6'500, 8'200), Segment(151, 200, 8'300, 9'900)});
  const RestorePoint point = PointOf(inventory, At(8'250));
  EXPECT_TRUE(point.shown_twice);
  EXPECT_EQ(point.revision, 71);
  EXPECT_EQ(point.possibly, 150);
  ASSERT_TRUE(point.refine);
  EXPECT_EQ(point.refine->first, 72);
  EXPECT_EQ(point.refine->last, 100);
  EXPECT_EQ(PointOf(inventory, int64_t{120}).revision, 120);
  EXPECT_FALSE(PointOf(inventory, int64_t{120}).shown_twice);
}

TEST(Plan, ATimeBeforeTheBackupsIsOutOfRange) {
  EXPECT_THAT(Find(Plain(), At(50)),
              StatusIs(StatusCode::kOutOfRange, HasSubstr("begin at 1970-01-01T00:01:48Z")));
}

TEST(Plan, ATargetInAHoleNamesItAndWhatIsNear) {
  Inventory inventory = Of({Full(5, 10, 110), Full(21, 30, 300)});
  inventory.holes.push_back({.timeline = kFirst,
                             .first_revision = 11,
                             .last_revision = 20,
                             .from = At(111),
                             .to = At(290),
                             .why = "compacted at 20"});
  const InHole in = HoleOf(inventory, int64_t{15});
  EXPECT_EQ(in.revision, 15);
  EXPECT_EQ(in.hole.first_revision, 11);
  EXPECT_EQ(in.hole.why, "compacted at 20");
  ASSERT_TRUE(in.below && in.above);
  EXPECT_EQ(in.below->revision, 10);
  EXPECT_EQ(in.below->time, At(111));
  EXPECT_EQ(in.above->revision, 21);
  // What was there at 200 s may have been any of the lost ones.
  EXPECT_EQ(HoleOf(inventory, At(200)).below->revision, 10);
}

TEST(Plan, ATimeBeforeAHoleBeganIsNotInIt) {
  Inventory inventory = Of({Full(5, 10, 110), Full(21, 30, 300)});
  inventory.holes.push_back({.timeline = kFirst,
                             .first_revision = 11,
                             .last_revision = 20,
                             .from = At(200),
                             .to = At(290)});
  const RestorePoint idle = PointOf(inventory, At(199));
  EXPECT_EQ(idle.revision, 10);
  EXPECT_EQ(idle.possibly, 10);
  EXPECT_EQ(HoleOf(inventory, At(201)).revision, 11);
}

TEST(Plan, OneRevisionTooFarIsNoHole) {
  const Inventory inventory = Plain();
  EXPECT_THAT(
      Find(inventory, int64_t{4}),
      StatusIs(StatusCode::kOutOfRange, HasSubstr("older than the backups, which hold 5 (")));
  EXPECT_THAT(Find(inventory, int64_t{41}),
              StatusIs(StatusCode::kOutOfRange, HasSubstr("no store")));
  EXPECT_THAT(Find(inventory, int64_t{43}),
              StatusIs(StatusCode::kOutOfRange, HasSubstr("newer than all that was seen")));
  EXPECT_THAT(Find(inventory, int64_t{0}), StatusIs(StatusCode::kOutOfRange));
  EXPECT_THAT(Find(inventory, int64_t{-7}), StatusIs(StatusCode::kOutOfRange));
}

TEST(Plan, NothingAtAllIsNotFound) {
  EXPECT_THAT(Find(Inventory{.cluster = "c"}, Latest{}),
              StatusIs(StatusCode::kNotFound, HasSubstr("cluster `c`")));
  for (const Target& target : {Target(Latest{}), Target(int64_t{5}), Target(At(5))}) {
    EXPECT_THAT(Find(Of({Segment(1, 5, 1, 5)}), target), StatusIs(StatusCode::kNotFound));
  }
  EXPECT_THAT(Find(Plain(), Latest{}, kSecond),
              StatusIs(StatusCode::kNotFound, HasSubstr("timeline")));
}

TEST(Plan, ATimeFindsTheTimelineThatWasLivingThen) {
  Inventory inventory = Plain();
  Object full = Full(1, 8, 1000);
  full.timeline = kSecond;
  inventory.objects.push_back(full);
  inventory.timelines.push_back(kSecond);
  EXPECT_EQ(PointOf(inventory, Latest{}).timeline, kSecond);
  EXPECT_EQ(PointOf(inventory, At(120)).timeline, kFirst);
  EXPECT_EQ(PointOf(inventory, At(1000)).timeline, kSecond);
  EXPECT_THAT(Find(inventory, At(500)),
              StatusIs(StatusCode::kOutOfRange, HasSubstr("of timeline 0000000000000abc")));
  EXPECT_OK(Find(inventory, int64_t{35}, kFirst));
}

// The point restores `revision` and nothing else, with objects that are there.
void CheckPoint(const RestorePoint& point, const Inventory& inventory, int64_t revision) {
  ASSERT_EQ(point.revision, revision);
  ASSERT_TRUE(Usable(*point.base));
  ASSERT_EQ(point.base_is_above, point.base->last_revision > revision);
  if (point.base_is_above) {
    ASSERT_LE(point.base->compact_revision, revision);
    ASSERT_TRUE(point.segments.empty());
  } else {
    int64_t next = point.base->last_revision + 1;
    for (const Piece& piece : point.segments) {
      ASSERT_TRUE(Usable(*piece.segment));
      ASSERT_EQ(piece.first, next);
      ASSERT_GE(piece.first, piece.segment->first_revision);
      ASSERT_LE(piece.last, piece.segment->last_revision);
      next = piece.last + 1;
    }
    ASSERT_EQ(next, revision + 1);
  }
  // No full is nearer: any between the base and the target would do with fewer segments.
  for (const Object& full : inventory.objects) {
    if (full.kind != Kind::kFull || !Usable(full) || full.last_revision > revision) continue;
    ASSERT_FALSE(!point.base_is_above && full.last_revision > point.base->last_revision);
  }
}

TEST(Plan, AgreesWithTheSetOfRevisions) {
  size_t points = 0;
  size_t holes = 0;
  const uint64_t first = FirstSeed(1);
  for (uint64_t seed = first; seed < first + SeedCount(500); ++seed) {
    SCOPED_TRACE("ENGRAM_SEED=" + std::to_string(seed));
    base::SeededRandom random(seed);
    const History history = RandomHistory(&random);
    const std::set<int64_t> model = ModelRestorable(history.inventory, kFirst);
    const auto revisions = static_cast<int64_t>(history.times.size()) - 1;
    for (int64_t r = -1; r <= revisions + 2; ++r) {
      const absl::StatusOr<Found> found = Find(history.inventory, r);
      if (model.contains(r)) {
        ASSERT_OK(found);
        ASSERT_TRUE(std::holds_alternative<RestorePoint>(*found));
        CheckPoint(std::get<RestorePoint>(*found), history.inventory, r);
        if (HasFatalFailure()) return;
        ++points;
      } else if (found.ok()) {
        ASSERT_TRUE(std::holds_alternative<InHole>(*found)) << r;
        const InHole& in = std::get<InHole>(*found);
        const auto above = model.upper_bound(r);
        ASSERT_EQ(in.above.has_value(), above != model.end());
        ASSERT_EQ(in.below.has_value(), above != model.begin());
        ASSERT_TRUE(!in.above || in.above->revision == *above);
        ASSERT_TRUE(!in.below || in.below->revision == *std::prev(above));
        ++holes;
      } else {
        ASSERT_EQ(found.status().code(),
                  model.empty() ? StatusCode::kNotFound : StatusCode::kOutOfRange);
        ASSERT_TRUE(model.empty() || r < *model.begin() || r > *model.rbegin()) << r;
      }
    }
  }
  if (std::getenv("ENGRAM_SEED") == nullptr) {
    EXPECT_GT(points, 1000u);
    EXPECT_GT(holes, 1000u);
  }
}

TEST(Plan, ATimeNeverRestoresWhatCameLater) {
  size_t points = 0;
  size_t refined = 0;
  const uint64_t first = FirstSeed(1);
  for (uint64_t seed = first; seed < first + SeedCount(500); ++seed) {
    SCOPED_TRACE("ENGRAM_SEED=" + std::to_string(seed));
    base::SeededRandom random(seed);
    const History history = RandomHistory(&random);
    const std::set<int64_t> model = ModelRestorable(history.inventory, kFirst);
    const int64_t step = std::max<int64_t>(1, (history.end - history.times[1]) / 50);
    for (int64_t t = history.times[1] - 5; t <= history.end + 5; t += step) {
      int64_t newest = 0;
      while (static_cast<size_t>(newest) + 1 < history.times.size() &&
             history.times[static_cast<size_t>(newest) + 1] <= t) {
        ++newest;
      }
      const absl::StatusOr<Found> found = Find(history.inventory, At(t));
      if (!found.ok() || !std::holds_alternative<RestorePoint>(*found)) continue;
      const auto& point = std::get<RestorePoint>(*found);
      CheckPoint(point, history.inventory, point.revision);
      if (HasFatalFailure()) return;
      ASSERT_LE(point.revision, newest);
      ASSERT_GE(point.possibly, newest);
      ASSERT_TRUE(model.contains(point.revision));
      ++points;
      if (!point.refine) continue;
      ++refined;
      ASSERT_EQ(point.refine->first, point.revision + 1);
      ASSERT_LE(point.refine->last, point.possibly);
      ASSERT_LE(point.refine->segment->first_revision, point.revision);
      ASSERT_GE(point.refine->segment->last_revision, point.refine->last);
    }
  }
  if (std::getenv("ENGRAM_SEED") == nullptr) {
    EXPECT_GT(points, 1000u);
    EXPECT_GT(refined, 100u);
  }
}

TEST(Find, AKeeperWhoseClockIsBehindPutsNoLaterRevisionBeforeATime) {
  // Idle until a mistake at 5000, then a revision a second. Two more keepers are 300 and 100 s
  // behind.
  Inventory inventory = Of({Full(1, 10, 1000)});
  for (const int64_t behind : {300, 0, 100}) {
    for (Object segment : {Segment(11, 11, 5000 - behind, 5000 - behind),
                           Segment(12, 500, 5001 - behind, 5489 - behind)}) {
      segment.writer = behind == 0 ? std::string("w1") : std::to_string(behind);
      inventory.objects.push_back(segment);
    }
  }
  const auto at = [&](int64_t seconds) {
    return std::get<RestorePoint>(Find(inventory, At(seconds)).value());
  };
  EXPECT_EQ(at(4990).revision, 10);
  EXPECT_EQ(at(4990).clocks_differ_by, At(299));
  EXPECT_EQ(at(5400).revision, 12);
  EXPECT_EQ(*at(5400).refine.value().segment->writer, "w1");
  EXPECT_EQ(at(2000).clocks_differ_by, At(0));
}

TEST(Find, AsOfATimePrefersATrustedSnapshotThatWasRequestedByThen) {
  const Inventory inventory = Of({Doubted(Snapshot("suspect", 10, 50)), Snapshot("a", 10, 100),
                                  Snapshot("b", 10, 200), Snapshot("c", 10, 300)});
  const auto base_at = [&](int64_t seconds) {
    return std::get<RestorePoint>(Find(inventory, int64_t{10}, kFirst, At(seconds)).value())
        .base->name;
  };
  EXPECT_EQ(base_at(199), "b");
  EXPECT_EQ(base_at(198), "a");
  EXPECT_EQ(base_at(60), "c");
}

TEST(Find, PointsToTheLastTimelineThatCanBeRestored) {
  const Inventory inventory = WithTimelines({Full(1, 50, 100), OnTimeline(kSecond, Full(1, 5, 200)),
                                             OnTimeline(kSecond, Full(8, 9, 300)),
                                             OnTimeline(kThird, Damaged(Full(1, 2, 400)))});
  const std::string flags = "--timeline " + kSecond.Name() + " --to 9";
  EXPECT_EQ(NewestPointFlags(inventory), flags);
  for (const Target& target : {Target(Latest{}), Target(int64_t{2}), Target(At(900))}) {
    EXPECT_THAT(Find(inventory, target), StatusIs(StatusCode::kNotFound, HasSubstr(flags)));
  }
  EXPECT_EQ(NewestPointFlags(Of({})), "");
  EXPECT_THAT(Find(Of({}), Latest{}), StatusIs(StatusCode::kNotFound, HasSubstr("no store has")));
  EXPECT_THAT(Find(Plain(), Latest{}, kSecond),
              StatusIs(StatusCode::kNotFound, HasSubstr("has no timeline")));
}

TEST(Find, AnUndatedSnapshotIsFoundByRevisionOnly) {
  Inventory inventory = Of({Full(1, 10, 0)});
  EXPECT_THAT(Find(inventory, At(5)), StatusIs(StatusCode::kNotFound));
  EXPECT_EQ(PointOf(inventory, int64_t{5}).time_after, At(0));
  inventory = WithTimelines({Full(1, 10, 100), OnTimeline(kSecond, Full(1, 10, 0))});
  EXPECT_EQ(PointOf(inventory, At(100)).timeline, kFirst);
}

TEST(Find, TheBoundsOfWhatWasSeenAreInclusive) {
  EXPECT_EQ(PointOf(Plain(), At(108)).revision, 8);
  EXPECT_THAT(Find(Plain(), int64_t{42}),
              StatusIs(StatusCode::kOutOfRange, HasSubstr("in no store yet")));
  EXPECT_THAT(Find(Plain(), At(151)),
              StatusIs(StatusCode::kOutOfRange, testing::EndsWith("last time covered")));
}

TEST(Find, NoTimeIsLostOnAnIdleClusterOrByAClockThatWasSetBack) {
  Inventory idle = Of({Full(1, 10, 100)});
  idle.watched[kFirst] = {10, At(500)};
  EXPECT_EQ(PointOf(idle, Latest{}).time_after, At(0));
  const Inventory set_back =
      Of({Full(1, 10, 100), Segment(11, 20, 800, 900), Segment(21, 30, 200, 300)});
  EXPECT_EQ(PointOf(set_back, int64_t{20}).revisions_after, 10);
  EXPECT_EQ(PointOf(set_back, int64_t{20}).time_after, At(0));
}

TEST(Find, AGapHasTheNearestWindowsAsNeighbours) {
  const Inventory inventory =
      Of({Full(5, 10, 100), Full(15, 20, 200), Full(25, 30, 300), Full(35, 40, 400)});
  for (const int64_t revision : {21, 24}) {
    const InHole in = HoleOf(inventory, revision);
    EXPECT_EQ(in.hole.first_revision, 21);
    EXPECT_EQ(in.below.value().revision, 20);
    EXPECT_EQ(in.above.value().revision, 25);
    EXPECT_EQ(in.above.value().time, At(300));
  }
}

TEST(Find, ATimeIsInAGapAsSoonAsItsErrorBarIs) {
  const Inventory inventory = Of({Full(5, 10, 100), Damaged(Segment(11, 11, 150, 150)),
                                  Segment(12, 12, 200, 200), Full(12, 12, 200)});
  EXPECT_EQ(PointOf(inventory, At(148)).revision, 10);
  EXPECT_EQ(HoleOf(inventory, At(149)).revision, 11);
  EXPECT_EQ(HoleOf(inventory, At(160)).revision, 11);
  EXPECT_EQ(PointOf(inventory, At(200)).revision, 12);
}

TEST(Find, RefinesOnlyWithinASegmentAndAnErrorBar) {
  const RestorePoint between = PointOf(Plain(), At(120));
  EXPECT_GT(between.possibly, between.revision);
  EXPECT_FALSE(between.refine.has_value());
  const RestorePoint exact =
      PointOf(Of({Full(5, 10, 110), Full(5, 10, 118), Segment(8, 20, 108, 120)}), At(115));
  EXPECT_EQ(exact.possibly, 10);
  EXPECT_FALSE(exact.refine.has_value());
}

TEST(Find, RefinesWithTheFirstSegmentThatReachesFurthestIntoTheErrorBar) {
  Inventory inventory = Of({Full(5, 10, 110), Segment(8, 20, 108, 120), Segment(9, 30, 109, 130)});
  EXPECT_EQ(PointOf(inventory, At(115)).refine.value().segment->name, "segment-8-20");
  inventory.objects[1].last_seen.from = At(112);
  const Piece piece = PointOf(inventory, At(115)).refine.value();
  EXPECT_EQ(piece.segment->name, "segment-9-30");
  EXPECT_EQ(piece.last, 29);
}

TEST(Find, CountsTheBytesOfASegmentThatOnlyRefines) {
  EXPECT_EQ(PointOf(Plain(), At(115)).bytes_to_fetch, 1010u);
  const Inventory overlapping =
      Of({Full(5, 10, 110), Segment(11, 15, 111, 115), Segment(13, 30, 113, 130)});
  const RestorePoint point = PointOf(overlapping, At(120));
  EXPECT_EQ(point.segments.size(), 1u);
  EXPECT_EQ(point.bytes_to_fetch, 1020u);
}

TEST(Find, NamesTheHighestThenTheLatestProofThatCounts) {
  const auto chosen = [](const Proof& second) {
    Object snapshot = Full(1, 30, 100);
    snapshot.proofs = {{.to = 10, .against = "first", .at = At(200)}, second};
    snapshot.proofs[1].against = "second";
    return PointOf(Of({snapshot}), int64_t{20}).proof.against;
  };
  EXPECT_EQ(chosen({.to = 20, .at = At(100)}), "second");
  EXPECT_EQ(chosen({.to = 21, .at = At(300)}), "first");
  EXPECT_EQ(chosen({.to = 9, .at = At(300)}), "first");
  EXPECT_EQ(chosen({.to = 10, .at = At(201)}), "second");
  EXPECT_EQ(chosen({.to = 10, .at = At(200)}), "first");
  EXPECT_EQ(chosen({.method = Proof::Method::kHashOfFile, .to = 20, .at = At(300)}), "first");
  EXPECT_EQ(PointOf(Of({Doubted(Proven(Full(1, 30, 100)))}), Latest{}).proven, nullptr);
}

std::string BaseAmong(const std::vector<Object>& objects, int64_t revision) {
  const Inventory inventory = Of(objects);
  const Parts parts = PartsOf(inventory, kFirst);
  const Object* chosen = ChooseBase(parts, Archived(parts.segments), revision);
  return chosen == nullptr ? "none" : chosen->name;
}

TEST(ChooseBase, FindsNoneOutsideWhatASnapshotHolds) {
  EXPECT_EQ(BaseAmong({Full(0, 10, 100)}, 0), "none");
  EXPECT_EQ(BaseAmong({Full(0, 10, 100)}, 1), "full-10-100");
  EXPECT_EQ(BaseAmong({Full(5, 10, 100)}, 4), "none");
  EXPECT_EQ(BaseAmong({Full(5, 10, 100)}, 5), "full-10-100");
  EXPECT_EQ(BaseAmong({Full(5, 10, 100)}, 11), "none");
}

TEST(ChooseBase, TakesTheNearestBelowElseTheNearestAboveWhateverTheirDates) {
  std::vector<Object> objects = {Full(1, 5, 900), Full(1, 10, 100), Full(1, 20, 200),
                                 Full(1, 30, 300)};
  EXPECT_EQ(BaseAmong(objects, 19), "full-20-200");
  objects.push_back(Segment(6, 20, 60, 200));
  EXPECT_EQ(BaseAmong(objects, 19), "full-10-100");
  EXPECT_EQ(BaseAmong(objects, 20), "full-20-200");
}

TEST(ChooseBase, AtOneRevisionPrefersTrustedThenLaterThenProvenThenSmallerSnapshots) {
  const Object plain = Full(1, 10, 100), later = Full(1, 10, 101),
               segment = Segment(11, 20, 110, 200);
  Object large = plain;
  ++large.stored_bytes;
  const Object pairs[][2] = {
      {plain, Doubted(later)}, {later, Proven(plain)}, {Proven(large), plain}, {plain, large}};
  for (const int64_t revision : {5, 10, 15}) {
    SCOPED_TRACE(revision);
    for (const auto& [better, worse] : pairs) {
      EXPECT_EQ(BaseAmong({Named(better, "better"), worse, segment}, revision), "better");
      EXPECT_EQ(BaseAmong({worse, Named(better, "better"), segment}, revision), "better");
    }
    EXPECT_EQ(BaseAmong({plain, Named(plain, "duplicate"), segment}, revision), plain.name);
  }
}

TEST(NewestRevision, CountsWhatWasPrunedOrOnlyWatchedOnAnyTimeline) {
  EXPECT_EQ(NewestRevision({}), 0);
  Inventory inventory =
      WithTimelines({Pruned(Full(1, 10, 100)), OnTimeline(kSecond, Full(1, 5, 200))});
  EXPECT_EQ(NewestRevision(inventory), 10);
  inventory.pruned_up_to = {{kFirst, 20}, {kSecond, 3}};
  EXPECT_EQ(NewestRevision(inventory), 20);
  inventory.watched = {{kFirst, {30, At(150)}}, {kSecond, {6, At(250)}}};
  EXPECT_EQ(NewestRevision(inventory), 30);
}

}  // namespace
}  // namespace catalog
