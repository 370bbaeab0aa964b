#include "catalog/windows.h"

#include <fmt/format.h>

#include "base/testing.h"
#include "catalog/objects_for_test.h"
#include "catalog/test_inventory.h"
#include "catalog/timetable.h"

namespace catalog {
namespace {

using testing::HasSubstr;

TimelineWindows Only(const Inventory& inventory) {
  const std::vector<TimelineWindows> all = FindWindows(inventory);
  EXPECT_EQ(all.size(), 1u);
  return all.empty() ? TimelineWindows() : all.back();
}

TEST(InventoryNames, TimelinesAreReadBack) {
  const Timeline timeline{.cluster_id = 0xcdf818194e3a8c32, .number = 1140871};
  EXPECT_EQ(timeline.Name(), "cdf818194e3a8c32-0000000000116887");
  EXPECT_EQ(Timeline::Parse(timeline.Name()), timeline);
  for (const char* wrong :
       {"", "cdf818194e3a8c32", "cdf818194e3a8c32-000000000011688",
        "CDF818194e3a8c32-0000000000116887", "cdf818194e3a8c32_0000000000116887",
        "cdf818194e3a8c32-ffffffffffffffff"}) {
    EXPECT_EQ(Timeline::Parse(wrong), std::nullopt) << wrong;
  }
  EXPECT_STREQ(KindName(Kind::kBundle), "bundle");
  EXPECT_STREQ(ProofMethodName(Proof::Method::kRestored), "restored");
}

TEST(Windows, AFullIsAWindowByItself) {
  const TimelineWindows found = Only(Of({Full(10, 20, 100)}));
  EXPECT_TRUE(found.living);
  ASSERT_EQ(found.windows.size(), 1u);
  EXPECT_EQ(found.windows[0].first_revision, 10);
  EXPECT_EQ(found.windows[0].last_revision, 20);
  EXPECT_EQ(found.windows[0].to, At(100));
  EXPECT_EQ(found.windows[0].fulls, 1u);
  EXPECT_TRUE(found.holes.empty());
}

TEST(Windows, WithoutCompactionAFullReachesToTheFirstRevision) {
  for (const int64_t never : {-1, 0}) {
    EXPECT_EQ(Only(Of({Full(never, 20, 100)})).windows[0].first_revision, 1);
  }
}

TEST(Windows, OverlappingFullsNeedNoArchive) {
  const TimelineWindows found = Only(Of({Full(1, 20, 100), Full(15, 40, 200), Full(41, 60, 300)}));
  ASSERT_EQ(found.windows.size(), 1u);
  EXPECT_EQ(found.windows[0].last_revision, 60);
  EXPECT_EQ(found.windows[0].fulls, 3u);
}

TEST(Windows, SegmentsLeadOnFromAFullWhateverTheirWriter) {
  Object other = Segment(24, 35, 124, 135);
  other.writer = "w2";
  const TimelineWindows found = Only(Of({Full(20, 20, 120), Segment(18, 25, 118, 125), other}));
  ASSERT_EQ(found.windows.size(), 1u);
  EXPECT_EQ(found.windows[0].first_revision, 20);
  EXPECT_EQ(found.windows[0].last_revision, 35);
  EXPECT_EQ(found.windows[0].events, 16u);
  EXPECT_EQ(found.windows[0].to, At(135));
}

TEST(Windows, NamesHolesTheirTimesAndReasons) {
  Inventory inventory = Of({Full(5, 10, 100), Full(20, 30, 300)});
  inventory.holes.push_back({.timeline = kFirst,
                             .first_revision = 11,
                             .last_revision = 20,
                             .from = At(110),
                             .to = At(290),
                             .why = "compacted at 20 while the keeper was down"});
  TimelineWindows found = Only(inventory);
  ASSERT_EQ(found.holes.size(), 1u);
  EXPECT_EQ(found.holes[0].first_revision, 11);
  EXPECT_EQ(found.holes[0].last_revision, 19);
  EXPECT_TRUE(found.holes[0].recorded);
  EXPECT_EQ(found.holes[0].from, At(110));
  EXPECT_EQ(found.holes[0].why, "compacted at 20 while the keeper was down");

  inventory.holes.clear();
  found = Only(inventory);
  EXPECT_FALSE(found.holes[0].recorded);
  EXPECT_EQ(found.holes[0].why, "no snapshot or segment covers it");
  // The snapshot at 300 was asked for at 299: until then revision 10 may have been the newest.
  EXPECT_EQ(found.holes[0].from, At(100));
  EXPECT_EQ(found.holes[0].to, At(300));

  inventory.objects.push_back(Segment(12, 15, 120, 150));
  EXPECT_THAT(Only(inventory).holes[0].why, HasSubstr("do not connect"));
  inventory.objects.back().damaged = {"disk"};
  EXPECT_EQ(Only(inventory).holes[0].why, "`segment-12-15` has no intact copy");
  inventory.objects.back().pruned = true;
  EXPECT_EQ(Only(inventory).holes[0].why, "pruned");
}

TEST(Windows, AHoleThatAFullClosedIsNone) {
  Inventory inventory = Of({Full(5, 10, 100), Full(11, 30, 300)});
  inventory.holes.push_back({.timeline = kFirst, .first_revision = 11, .last_revision = 20});
  EXPECT_TRUE(Only(inventory).holes.empty());
}

TEST(Windows, ARecordedHoleIsShownForEver) {
  Inventory inventory = Of({Full(50, 60, 600)});
  inventory.holes.push_back(
      {.timeline = kFirst, .first_revision = 11, .last_revision = 20, .why = "lost"});
  const TimelineWindows found = Only(inventory);
  ASSERT_EQ(found.holes.size(), 1u);
  EXPECT_EQ(found.holes[0].first_revision, 11);
  EXPECT_EQ(found.holes[0].last_revision, 20);
}

TEST(Windows, ObjectsThatCannotServeDoNotCount) {
  Object pruned = Full(1, 10, 100);
  pruned.pruned = true;
  Object nowhere = Full(1, 10, 100);
  nowhere.stores.clear();
  Object damaged = Full(1, 10, 100);
  damaged.damaged = {"disk"};
  Object nonsense = Full(11, 10, 100);
  EXPECT_TRUE(Only(Of({pruned, nowhere, damaged, nonsense})).windows.empty());
  damaged.stores.insert("offsite");
  EXPECT_EQ(Only(Of({damaged})).windows.size(), 1u);
}

TEST(Windows, SuspectFullsCountAndAreMarked) {
  Object suspect = Full(1, 10, 100);
  suspect.suspect = "lost everything";
  const TimelineWindows found = Only(Of({Full(1, 5, 50), suspect, Full(5, 20, 200)}));
  EXPECT_EQ(found.windows[0].fulls, 3u);
  EXPECT_EQ(found.windows[0].suspect_fulls, 2u) << "with the one that follows it";
}

TEST(Windows, TimelinesNeverMix) {
  Object other = Segment(11, 20, 110, 120);
  other.timeline = kSecond;
  Inventory inventory = Of({Full(1, 10, 100), other});
  inventory.timelines.push_back(kSecond);
  const std::vector<TimelineWindows> all = FindWindows(inventory);
  ASSERT_EQ(all.size(), 2u);
  EXPECT_EQ(all[0].windows[0].last_revision, 10);
  EXPECT_FALSE(all[0].living);
  EXPECT_TRUE(all[1].windows.empty());
  EXPECT_TRUE(all[1].living);
}

TEST(Windows, LastUntilTheArchiveStoppedWatching) {
  Inventory inventory = Of({Full(1, 10, 100)});
  inventory.watched[kFirst] = {10, At(500)};
  EXPECT_EQ(Only(inventory).windows[0].to, At(500));
}

TEST(Windows, AgreeWithTheSetOfRevisions) {
  const uint64_t first = FirstSeed(1);
  for (uint64_t seed = first; seed < first + SeedCount(600); ++seed) {
    SCOPED_TRACE("ENGRAM_SEED=" + std::to_string(seed));
    base::SeededRandom random(seed);
    const History history = RandomHistory(&random);
    const std::set<int64_t> model = ModelRestorable(history.inventory, kFirst);
    const TimelineWindows found = FindWindows(history.inventory, kFirst);
    std::set<int64_t> windows;
    int64_t previous = -1;
    for (const Window& window : found.windows) {
      ASSERT_GT(window.first_revision, previous + 1);
      previous = window.last_revision;
      uint64_t events = 0;
      for (int64_t r = window.first_revision; r <= window.last_revision; ++r) {
        windows.insert(r);
        for (const Object& object : history.inventory.objects) {
          if (object.kind == Kind::kSegment && Usable(object) && object.first_revision <= r &&
              r <= object.last_revision) {
            ++events;
            break;
          }
        }
      }
      ASSERT_EQ(window.events, events);
      ASSERT_LE(window.from, window.to);
    }
    ASSERT_EQ(windows, model);
    for (const Gap& gap : found.holes) {
      ASSERT_LE(gap.first_revision, gap.last_revision);
      ASSERT_FALSE(gap.why.empty());
      for (int64_t r = gap.first_revision; r <= gap.last_revision; ++r) {
        ASSERT_FALSE(model.contains(r));
      }
    }
  }
}

TEST(Timetable, WritesTimes) {
  EXPECT_EQ(TimeText(At(1'786'328'046)), "2026-08-10T02:14:06Z");
  EXPECT_EQ(TimeText(At(1'786'328'046) + std::chrono::milliseconds(50)),
            "2026-08-10T02:14:06.050Z");
  EXPECT_EQ(TimeText(Time(0)), "1970-01-01T00:00:00Z");
}

// The clock is set back by an hour at 10,000 s; 41 to 100 were seen in the hour before, 101 to 200
// in the same hour by the clock.
Inventory SetBack() {
  return Of({Full(1, 40, 6'000), Segment(41, 70, 6'450, 8'200), Segment(71, 100, 8'200, 10'000),
             Segment(101, 150, 6'500, 8'200), Segment(151, 200, 8'300, 9'900)});
}

TEST(Timetable, AMomentThatAClockShowedTwiceIsAnsweredForBothTimes) {
  const Timetable times(SetBack(), kFirst);
  EXPECT_TRUE(times.ShownTwice(At(8'250)));
  EXPECT_EQ(times.SurelyAt(At(8'250)), 71);
  EXPECT_EQ(times.PossiblyAt(At(8'250)), 150);
  EXPECT_FALSE(times.ShownTwice(At(6'300)));
  EXPECT_EQ(times.SurelyAt(At(6'300)), 40);
  EXPECT_EQ(times.end(), At(9'900)) << "by the clock as it is now";
  // A revision bears the time of either clock.
  EXPECT_LE(times.Of(100).from, At(6'500));
  EXPECT_EQ(times.Of(100).to, At(10'000));
  EXPECT_EQ(times.Of(200).to, At(9'900));
  EXPECT_LE(times.Of(200).from, At(9'900));
}

TEST(Timetable, AClockThatWasAheadForAWhileDoesNotBlurWhatCameAfter) {
  // A day ahead for ten minutes.
  Inventory inventory = Of({Full(1, 40, 6'000), Segment(41, 60, 6'000 + 86'400, 6'600 + 86'400),
                            Segment(61, 80, 6'700, 7'000), Segment(81, 90, 7'100, 7'300)});
  inventory.watched[kFirst] = {90, At(7'400)};
  const Timetable times(inventory, kFirst);
  EXPECT_EQ(times.end(), At(7'400));
  EXPECT_FALSE(times.ShownTwice(At(7'050)));
  EXPECT_EQ(times.SurelyAt(At(7'050)), 80);
  EXPECT_EQ(times.PossiblyAt(At(7'050)), 80);
  // While it was ahead nothing tells what was there by the right time.
  EXPECT_EQ(times.SurelyAt(At(6'300)), 40);
  EXPECT_GE(times.PossiblyAt(At(6'300)), 60);
  EXPECT_EQ(times.Of(85).to, At(7'300));
  EXPECT_GE(times.Of(85).from, At(7'098));
  // What it said itself is still understood.
  EXPECT_TRUE(times.ShownTwice(At(6'300 + 86'400)));
  EXPECT_EQ(times.SurelyAt(At(6'300 + 86'400)), 41);
  const std::vector<Window> windows = FindWindows(inventory, kFirst).windows;
  ASSERT_EQ(windows.size(), 1u);
  EXPECT_EQ(windows[0].to, At(7'400));
  EXPECT_LE(windows[0].from, windows[0].to);
}

TEST(Timetable, AClockThatJumpedAheadWithinALookDoesNotMoveTheEnd) {
  Object snapshot = Full(1, 50, 6'100);
  snapshot.first_seen.to = snapshot.last_seen.to = At(6'100 + 86'400);
  Object segment = Segment(41, 60, 6'100 + 86'400, 6'600 + 86'400);
  segment.first_seen.from = At(6'000);
  for (const Object& straddling : {snapshot, segment}) {
    const Inventory inventory = Of({Full(1, 40, 6'000), straddling, Full(1, 80, 7'000)});
    EXPECT_EQ(Timetable(inventory, kFirst).end(), At(7'000)) << straddling.name;
    EXPECT_EQ(Only(inventory).windows.back().to, At(7'000)) << straddling.name;
  }
}

TEST(Timetable, NeverContradictsWhatHappened) {
  const uint64_t first = FirstSeed(1);
  for (uint64_t seed = first; seed < first + SeedCount(600); ++seed) {
    SCOPED_TRACE("ENGRAM_SEED=" + std::to_string(seed));
    base::SeededRandom random(seed);
    const History history = RandomHistory(&random);
    const Timetable times(history.inventory, kFirst);
    const auto revisions = static_cast<int64_t>(history.times.size()) - 1;
    ASSERT_EQ(times.newest_revision(), revisions);
    ASSERT_EQ(times.end(), At(history.end));
    for (int64_t r = 1; r <= revisions; ++r) {
      const Time came = At(history.times[static_cast<size_t>(r)]);
      const Seen seen = times.Of(r);
      ASSERT_LE(seen.from, came) << r;
      ASSERT_GE(seen.to, came) << r;
    }
    int64_t newest = 0;
    for (int64_t t = history.times[1] - 10; t <= history.end; t += 3) {
      while (newest < revisions && history.times[static_cast<size_t>(newest) + 1] <= t) ++newest;
      ASSERT_LE(times.SurelyAt(At(t)), newest) << t;
      ASSERT_GE(times.PossiblyAt(At(t)), newest) << t;
    }
  }
}

TEST(Windows, KeepersThatStartTogetherLeaveNoGapThatAWindowCovers) {
  const auto gaps_beside = [](Object snapshot, const Timeline& timeline) {
    snapshot.timeline = timeline;
    Inventory inventory = Of({Segment(5, 7, 100, 101), snapshot});
    inventory.timelines.push_back(timeline);
    return FindWindows(inventory).front().holes.size();
  };
  const Timeline other_name{.cluster_id = kFirst.cluster_id, .number = 2};
  EXPECT_EQ(gaps_beside(Full(1, 8, 102), other_name), 0u);
  EXPECT_EQ(gaps_beside(Full(6, 8, 102), other_name), 1u);
  EXPECT_EQ(gaps_beside(Full(1, 8, 900), other_name), 1u);
  EXPECT_EQ(gaps_beside(Full(1, 8, 102), kSecond), 1u);
}

TEST(Windows, EachHasItsOwnTimesAndCounts) {
  Object segment = Segment(7, 14, 70, 140);
  segment.events = 30;
  const TimelineWindows found =
      Only(Of({Full(10, 10, 100), segment, Pruned(Segment(15, 16, 180, 190)), Full(20, 20, 200),
               Full(20, 25, 250), Doubted(Full(20, 30, 300))}));
  ASSERT_EQ(found.windows.size(), 2u);
  EXPECT_EQ(found.windows[0].from, At(100));
  EXPECT_EQ(found.windows[0].to, At(179)) << "until revision 15 may have come";
  EXPECT_EQ(found.windows[0].events, 19u) << "five eighths, rounded";
  EXPECT_EQ(found.windows[0].fulls, 1u);
  EXPECT_EQ(found.windows[0].suspect_fulls, 0u);
  EXPECT_EQ(found.windows[1].from, At(200));
  EXPECT_EQ(found.windows[1].to, At(300));
  EXPECT_EQ(found.windows[1].events, 0u);
  EXPECT_EQ(found.windows[1].fulls, 3u);
  EXPECT_EQ(found.windows[1].suspect_fulls, 1u);
}

TEST(Windows, NeverBeginAfterTheirEnd) {
  const Window window = Only(Of({Segment(10, 10, 900, 900), Full(10, 20, 200)})).windows.at(0);
  EXPECT_EQ(window.from, At(200));
  EXPECT_EQ(window.to, At(200));
}

TEST(Windows, UnlistedTimelinesComeFirst) {
  Inventory inventory = Of({Full(1, 10, 100), OnTimeline(kSecond, Full(1, 10, 100))});
  inventory.timelines.push_back(kThird);
  EXPECT_EQ(TimelinesOf(inventory), (std::vector{kSecond, kFirst, kThird}));
  EXPECT_TRUE(FindWindows(Inventory()).empty());
}

TEST(Windows, PartsAreOrderedByRevisionThenAsLogged) {
  const Inventory inventory = Of(
      {Snapshot("b", 20, 200), Snapshot("c", 20, 210), Snapshot("a", 10, 100),
       Segment(5, 9, 50, 90), Segment(5, 6, 50, 60), Segment(1, 4, 10, 40), Drill("drill", 300)});
  const Parts parts = PartsOf(inventory, kFirst);
  EXPECT_EQ(NamesOf(parts.fulls), "a b c");
  EXPECT_EQ(NamesOf(parts.segments), "segment-1-4 segment-5-9 segment-5-6");
}

// Revisions 11 to 19 are missing.
Inventory AroundAGap(std::vector<Object> objects) {
  objects.push_back(Full(1, 10, 100));
  objects.push_back(Full(20, 30, 300));
  return Of(objects);
}

TEST(Gaps, AreExplainedOnlyByObjectsThatHoldTheirRevisions) {
  const auto segment = [](int64_t first, int64_t last) {
    return Segment(first, last, 10 * first, 10 * last);
  };
  const struct {
    std::vector<Object> objects;
    const char* why;
  } cases[] = {
      {{Damaged(segment(5, 10)), Damaged(segment(20, 25))}, "no snapshot or segment"},
      {{OnTimeline(kSecond, Damaged(segment(11, 19)))}, "no snapshot or segment"},
      {{OfKind(Kind::kRollUp, Damaged(segment(11, 19)))}, "no snapshot or segment"},
      {{Damaged(segment(5, 11))}, "`segment-5-11` has no"},
      {{segment(26, 28), Damaged(segment(19, 25))}, "`segment-19-25` has no"},
      {{Damaged(Full(5, 11, 110))}, "`full-11-110` has no"},
      {{Damaged(Full(19, 25, 250))}, "`full-25-250` has no"},
      {{Damaged(segment(15, 19)), Damaged(segment(11, 14))}, "`segment-11-14` and 1 more have"},
      {{Damaged(segment(11, 14)), segment(15, 19)}, "`segment-11-14` has no"},
      {{Pruned(segment(11, 14)), segment(15, 19)}, "do not connect"},
      {{Pruned(segment(2, 19)), segment(3, 4), segment(5, 10)}, "pruned"},
  };
  for (const auto& one : cases) {
    EXPECT_THAT(FindWindows(AroundAGap(one.objects), kFirst).holes.at(0).why, HasSubstr(one.why));
  }
}

TEST(Gaps, StayPrunedAfterTheObjectsAreForgotten) {
  Inventory inventory = AroundAGap({});
  inventory.pruned_up_to[kFirst] = 10;
  EXPECT_THAT(Only(inventory).holes.at(0).why, HasSubstr("no snapshot or segment"));
  inventory.pruned_up_to[kFirst] = 11;
  EXPECT_EQ(Only(inventory).holes.at(0).why, "pruned");
}

TEST(Gaps, JoinTheRecordsThatOverlapThem) {
  Inventory inventory = AroundAGap({});
  inventory.holes = {{kFirst, 13, 14, At(130), At(140), "down"},
                     {kFirst, 9, 11, At(90), At(110), "down"},
                     {kFirst, 19, 21, At(190), At(210), "compacted"},
                     {kFirst, 15, 16, At(150), At(160), "down"},
                     {kFirst, 5, 10, At(50), At(100), "below"},
                     {kFirst, 20, 25, At(200), At(250), "above"},
                     {kSecond, 11, 50, At(10), At(500), "another timeline"},
                     {kFirst, 60, 60, At(590), At(600), "one revision"},
                     {kFirst, 80, 70, At(700), At(800), "no revision"}};
  const std::vector<Gap> gaps = Only(inventory).holes;
  ASSERT_EQ(gaps.size(), 2u);
  EXPECT_EQ(gaps[0].why, "down; compacted");
  EXPECT_EQ(gaps[0].from, At(90));
  EXPECT_EQ(gaps[0].to, At(210));
  EXPECT_EQ(gaps[1].why, "one revision");
}

TEST(Gaps, OutsideTheWindowsAreWhatStoredBackupsShouldRestore) {
  const auto gaps = [](const Object& object) {
    std::string text;
    for (const Gap& gap : FindWindows(Of({object, Full(20, 30, 300)}), kFirst).holes) {
      text += fmt::format("{}-{} from {} to {}", gap.first_revision, gap.last_revision,
                          gap.from / At(1), gap.to / At(1));
    }
    return text;
  };
  const Object segment = Segment(1, 1, 10, 10);
  EXPECT_EQ(gaps(segment), "1-1 from 0 to 300");
  EXPECT_EQ(gaps(Damaged(Full(35, 40, 400))), "35-40 from 300 to 0");
  EXPECT_EQ(gaps(Pruned(segment)), "");
  EXPECT_EQ(gaps(Unstored(segment)), "");
  EXPECT_EQ(gaps(OnTimeline(kSecond, segment)), "");
  EXPECT_EQ(gaps(OfKind(Kind::kRollUp, segment)), "");
  EXPECT_EQ(gaps(Drill("drill", 10)), "");
  EXPECT_EQ(gaps(Segment(0, 5, 10, 50)), "");
  EXPECT_EQ(gaps(Segment(5, 4, 10, 50)), "");
}

TEST(Gaps, OfAnAbandonedNameGoOnlyWhereTheOtherNameRestoresThem) {
  const auto gaps = [](const Object& abandoned, const Object& snapshot) {
    const Timeline other_name{.cluster_id = kFirst.cluster_id, .number = 2};
    return FindWindows(WithTimelines({abandoned, OnTimeline(kSecond, Full(1, 9, 100)),
                                      OnTimeline(other_name, snapshot)}))
        .front()
        .holes.size();
  };
  const Object segment = Segment(5, 7, 10, 11);
  EXPECT_EQ(gaps(segment, Full(5, 7, 69)), 0u);
  EXPECT_EQ(gaps(segment, Full(5, 7, 70)), 1u) << "a minute apart";
  EXPECT_EQ(gaps(segment, Full(5, 6, 12)), 1u);
  EXPECT_EQ(gaps(segment, Full(5, 7, 0)), 1u) << "undated";
  EXPECT_EQ(gaps(Segment(5, 7, 0, 0), Full(5, 7, 12)), 1u) << "undated";
  EXPECT_EQ(gaps(Damaged(Full(5, 7, 10)), Full(5, 7, 12)), 1u) << "it had a snapshot";
}

}  // namespace
}  // namespace catalog
