#include "space/policy.h"

#include <vector>

#include "base/testing.h"
#include "mvcc/disk_reserve.h"
#include "space/peers.h"
#include "space/report.h"

namespace space {
namespace {

using std::chrono::seconds;
using testing::ElementsAre;
using testing::IsEmpty;

constexpr int64_t kMb = 1'000'000;

// Of a quota of 1,000 MB.
Fill FillOf(int64_t data_mb, int64_t history_mb = 0) {
  return {.limit = 1000 * kMb, .used = (data_mb + history_mb) * kMb, .data = data_mb * kMb};
}

mvcc::PrefixUsage Grown(std::string prefix, int64_t mb) {
  return {std::move(prefix), {.growth_bytes = mb * kMb}};
}

mvcc::PrefixUsage OtherWriter() { return {"/other/", {.writes = 1}}; }

PrefixSet Refused(int64_t data_mb, std::vector<mvcc::PrefixUsage> rows, PrefixSet now = {}) {
  rows.push_back(OtherWriter());
  return NextRefusals(FillOf(data_mb), rows, {.prefixes = std::move(now)}, {}).prefixes;
}

TEST(Refusals, HitWhatGrowsAndNotWhatIsLarge) {
  const std::vector<mvcc::PrefixUsage> rows = {
      {"/a/large/", {.live_bytes = 800 * kMb}}, Grown("/a/runaway/", 20), Grown("/b/slow/", 2)};
  EXPECT_THAT(Refused(870, rows), IsEmpty());
  EXPECT_THAT(Refused(890, rows), IsEmpty());
  EXPECT_THAT(Refused(902, rows), ElementsAre("/a/runaway/"));
}

TEST(Refusals, NeedAnotherWriter) {
  const auto refuses = [](const std::string& grown, mvcc::PrefixUsage other) {
    const std::vector<mvcc::PrefixUsage> rows = {Grown(grown, 50), std::move(other)};
    return NextRefusals(FillOf(930), rows, {}, {}).any();
  };
  EXPECT_FALSE(refuses("app/meta/", {"app/kv/", {.writes = 9}}));
  EXPECT_FALSE(refuses("app/meta/", {"idle/", {.live_bytes = kMb}}));
  EXPECT_TRUE(refuses("app/meta/", {"other/kv/", {.writes = 1}}));
  EXPECT_TRUE(refuses("app/meta/", {"", {.uncompacted_writes = 1}}));
  EXPECT_TRUE(refuses("/registry/events/", {"/registry/pods/", {.writes = 1}}));
}

TEST(Refusals, KeepNoRoomForAWriterThatHasBeenIdleForAnHour) {
  std::vector<mvcc::PrefixUsage> rows = {Grown("app/meta/", 50), OtherWriter()};
  Refusals refusals;
  const auto refuses_at = [&](int minutes) {
    refusals = NextRefusals(FillOf(930), rows, refusals, std::chrono::minutes(minutes));
    return refusals.any();
  };
  EXPECT_TRUE(refuses_at(0));
  EXPECT_TRUE(refuses_at(59));
  EXPECT_FALSE(refuses_at(60));
  ++rows[1].counts.writes;
  EXPECT_TRUE(refuses_at(300));
}

TEST(Refusals, EndWhenKeysAreDeleted) {
  EXPECT_THAT(Refused(895, {Grown("/a/", 15)}, {"/a/"}), ElementsAre("/a/"));
  EXPECT_THAT(Refused(890, {Grown("/a/", 10)}, {"/a/"}), IsEmpty());
  EXPECT_THAT(Refused(840, {Grown("/a/", 20)}, {"/a/"}), IsEmpty());
}

// Of one prefix that had 100 MB before growth counted, and has shrunk and grown since.
PrefixSet RefusedAfterRegrowth(int64_t data_mb, int64_t live_mb, int64_t growth_mb) {
  std::vector<mvcc::PrefixUsage> rows = {{"/a/", {.live_bytes = 100 * kMb}}, OtherWriter()};
  const Refusals before = NextRefusals(FillOf(870), rows, {}, {});
  rows[0].counts = {.live_bytes = live_mb * kMb, .growth_bytes = growth_mb * kMb};
  return NextRefusals(FillOf(data_mb), rows, before, {}).prefixes;
}

TEST(Refusals, SpareAPrefixThatReturnsToItsUsualSize) {
  EXPECT_THAT(RefusedAfterRegrowth(900, 100, 40), IsEmpty());
  EXPECT_THAT(RefusedAfterRegrowth(900, 110, 50), IsEmpty());
  EXPECT_THAT(RefusedAfterRegrowth(900, 121, 61), ElementsAre("/a/"));
}

TEST(Refusals, StopARunawayThatStartsAgainBelowTheQuota) {
  for (int64_t others = 880; others < 995; ++others) {
    int64_t grown = 0;
    while (RefusedAfterRegrowth(others + grown, grown, grown).empty()) ++grown;
    EXPECT_LE(grown, std::max<int64_t>((1000 - others) / 2 + 1, 5)) << others;
  }
}

TEST(Refusals, StopEachOfManyRunawaysBelowTheQuota) {
  for (int count = 1; count <= 20; ++count) {
    std::vector<mvcc::PrefixUsage> rows;
    rows.reserve(20);
    for (int i = 0; i < count; ++i) rows.push_back(Grown(fmt::format("/registry/r{}/", i), 0));
    int64_t data = 880;
    for (; data < 1000 && Refused(data, rows).size() < rows.size(); data += count) {
      for (mvcc::PrefixUsage& row : rows) row.counts.growth_bytes += kMb;
    }
    EXPECT_LT(data, 1000) << count;
  }
}

TEST(Refusals, BlameAParentButNoCatchAll) {
  std::vector<mvcc::PrefixUsage> rows = {Grown("", 50), Grown("/registry/", 50)};
  for (int i = 0; i < 30; ++i) rows.push_back(Grown(fmt::format("/registry/r{}/", i), 1));
  EXPECT_THAT(Refused(990, rows), IsEmpty());
  for (int i = 0; i < 30; ++i) rows.push_back(Grown(fmt::format("/jobs/{}/", i), 1));
  EXPECT_THAT(Refused(910, rows), ElementsAre("/jobs/"));
}

// Of a prefix that was refused after it had grown from 70 to 100 MB.
PrefixSet RefusedAfterRestart(int64_t live_mb, int64_t growth_mb) {
  std::vector<mvcc::PrefixUsage> rows = {
      {"/a/", {.live_bytes = 100 * kMb, .growth_bytes = 30 * kMb}}, OtherWriter()};
  const CountedPrefixes counted = CountedOf(rows, NextRefusals(FillOf(910), rows, {}, {}), {});
  rows = {{"/a/", {.live_bytes = live_mb * kMb, .growth_bytes = growth_mb * kMb}}, {"/other/", {}}};
  AddEarlierGrowth(counted, rows);
  return NextRefusals(FillOf(810 + live_mb), rows, RefusalsOf(counted, {}), {}).prefixes;
}

TEST(Refusals, OutlastARestartUntilKeysAreDeleted) {
  EXPECT_THAT(RefusedAfterRestart(100, 0), ElementsAre("/a/"));
  EXPECT_THAT(RefusedAfterRestart(85, 0), ElementsAre("/a/"));
  EXPECT_THAT(RefusedAfterRestart(75, 0), IsEmpty());
  EXPECT_THAT(RefusedAfterRestart(85, 10), ElementsAre("/a/"));
}

TEST(Refusals, StartAt88PercentAndEndBelow85) {
  const std::vector<mvcc::PrefixUsage> rows = {Grown("/a/", 100)};
  EXPECT_THAT(Refused(879, rows), IsEmpty());
  EXPECT_THAT(Refused(880, rows), ElementsAre("/a/"));
  EXPECT_THAT(Refused(850, rows, {"/a/"}), ElementsAre("/a/"));
  EXPECT_THAT(Refused(849, rows, {"/a/"}), IsEmpty());
}

TEST(Refusals, StartAtAFifthOfTheRoomAndEndBelowATenth) {
  EXPECT_THAT(Refused(900, {Grown("/a/", 19), Grown("/b/", 20)}), ElementsAre("/b/"));
  EXPECT_THAT(Refused(900, {Grown("/a/", 9), Grown("/b/", 10)}, {"/a/", "/b/"}),
              ElementsAre("/b/"));
}

TEST(Refusals, RememberTheLargestSizeBeforeGrowthCounted) {
  const auto usual = [](int64_t data_mb, const Refusals& now) {
    const std::vector<mvcc::PrefixUsage> rows = {{"/a/", {.live_bytes = 50, .growth_bytes = 20}}};
    return NextRefusals(FillOf(data_mb), rows, now, {}).usual_bytes.at("/a/");
  };
  EXPECT_EQ(usual(800, {}), 50);
  EXPECT_EQ(usual(800, {.usual_bytes = {{"/a/", 60}}}), 60);
  EXPECT_EQ(usual(900, {}), 30);
  EXPECT_EQ(usual(900, {.usual_bytes = {{"/a/", 40}}}), 40);
}

TEST(Refusals, PoolSmallPrefixesAndSpareThoseFarBelowTheMean) {
  const struct {
    std::vector<int64_t> growths_mb;  // a share is 20 MB
    PrefixSet prefixes;
    PrefixSet pooled;
  } cases[] = {
      {{10, 10}, {}, {}},
      {{9, 9, 1}, {}, {}},
      {{20, 9}, {"/j/0/"}, {}},
      {{9, 9, 2, 0, 0}, {"/j/"}, {"/j/0/", "/j/1/"}},
      {{9, 9, 3, 3}, {"/j/"}, {"/j/0/", "/j/1/", "/j/2/", "/j/3/"}},
  };
  for (const auto& c : cases) {
    SCOPED_TRACE(&c - cases);
    std::vector<mvcc::PrefixUsage> rows;
    for (const int64_t mb : c.growths_mb)
      rows.push_back(Grown(fmt::format("/j/{}/", rows.size()), mb));
    rows.push_back(OtherWriter());
    const Refusals next = NextRefusals(FillOf(900), rows, {}, {});
    EXPECT_EQ(next.prefixes, c.prefixes);
    EXPECT_EQ(next.pooled, c.pooled);
  }
  EXPECT_THAT(Refused(900, {Grown("/j/", 2), Grown("/j/0/", 9), Grown("/j/1/", 9)}),
              ElementsAre("/j/"));
}

TEST(Pressure, RisesAsFreeSpaceFallsBelowEachThreshold) {
  EXPECT_EQ(PressureOf(FillOf(100, 700)), Pressure::kNone);
  EXPECT_EQ(PressureOf(FillOf(100, 701)), Pressure::kLeaderActs);
  EXPECT_EQ(PressureOf(FillOf(100, 750)), Pressure::kLeaderActs);
  EXPECT_EQ(PressureOf(FillOf(100, 751)), Pressure::kAnyMemberActs);
  EXPECT_EQ(PressureOf(FillOf(100, 800)), Pressure::kAnyMemberActs);
  EXPECT_EQ(PressureOf(FillOf(100, 801)), Pressure::kCritical);
  EXPECT_EQ(PressureOf(FillOf(995, 5)), Pressure::kCritical);
  EXPECT_EQ(PressureOf(FillOf(996, 4)), Pressure::kNone);  // not worth a compaction
}

TEST(Pressure, DelaysPrefixesWithAnEighthOfTheHistory) {
  const std::vector<mvcc::PrefixUsage> rows = {{"/a/", {.history_bytes = 100 * kMb}},
                                               {"/b/", {.history_bytes = 100 * kMb - 1}}};
  EXPECT_THAT(PrefixesToDelay(FillOf(150, 800), rows), ElementsAre("/a/"));
}

TEST(Pressure, NeedsHistory) {
  EXPECT_EQ(PressureOf(FillOf(999)), Pressure::kNone);
  EXPECT_EQ(PressureOf(FillOf(100, 690)), Pressure::kNone);
  EXPECT_EQ(PressureOf(FillOf(100, 710)), Pressure::kLeaderActs);
  EXPECT_EQ(PressureOf(FillOf(100, 760)), Pressure::kAnyMemberActs);
  EXPECT_EQ(PressureOf(FillOf(100, 810)), Pressure::kCritical);
  EXPECT_EQ(PressureOf(FillOf(900, 40)), Pressure::kNone);
  const std::vector<mvcc::PrefixUsage> rows = {{"/hot/", {.history_bytes = 800 * kMb}},
                                               {"/leases/", {.history_bytes = 10 * kMb}}};
  EXPECT_THAT(PrefixesToDelay(FillOf(100, 760), rows), IsEmpty());
  EXPECT_THAT(PrefixesToDelay(FillOf(100, 810), rows), ElementsAre("/hot/"));
}

TEST(Pressure, IsAsFarAwayAsTheFastestWritersNeedToCauseIt) {
  EXPECT_EQ(TimeToPressure(FillOf(100, 710)), base::Duration::zero());
  EXPECT_EQ(TimeToPressure(FillOf(999)), base::Duration::zero());
  EXPECT_EQ(TimeToPressure({.limit = 10 << 20, .used = 3 << 20}), std::chrono::milliseconds(5));
  EXPECT_GT(TimeToPressure({.limit = INT64_MAX}), std::chrono::hours(1));
}

TEST(Pressure, KeepsTheLastRoomFromLargeRewrites) {
  EXPECT_TRUE(AdmitsOverdue(FillOf(900, 80), 0, kMb));
  EXPECT_FALSE(AdmitsOverdue(FillOf(900, 80), 13 * kMb, kMb));
  EXPECT_FALSE(AdmitsOverdue(FillOf(900, 95), 0, kMb));
  EXPECT_TRUE(AdmitsOverdue(FillOf(900, 95), 0, 4096));
  EXPECT_FALSE(AdmitsOverdue(FillOf(900, 95), 0, 4097));
  EXPECT_TRUE(AdmitsOverdue(FillOf(100, 850), 24 * kMb, kMb));
  EXPECT_FALSE(AdmitsOverdue(FillOf(100, 850), 24 * kMb, kMb + 1));
}

// Each revision makes 1 MB of history, and there are 10 in a second.
std::optional<int64_t> Compacted(int64_t revision, int64_t watched, bool knows_all = true,
                                 int64_t data_mb = 0) {
  Timeline timeline;
  for (int64_t i = 0; i <= revision; ++i)
    timeline.Add({std::chrono::milliseconds(100 * i), i, i * kMb});
  return RevisionToCompact({.fill = FillOf(data_mb, revision),
                            .watched_revision = watched,
                            .knows_all_watchers = knows_all,
                            .now = std::chrono::milliseconds(100 * revision),
                            .election_timeout = seconds(1)},
                           timeline);
}

TEST(Compaction, KeepsAsMuchAsItCanAndWaitsForWatchers) {
  EXPECT_EQ(Compacted(790, 790), std::nullopt);
  EXPECT_EQ(Compacted(810, 810), 110);
  EXPECT_EQ(Compacted(810, 50), 50);
  EXPECT_EQ(Compacted(810, 1), std::nullopt);
  // Under critical pressure it overtakes only a watcher that is over 10 s behind.
  EXPECT_EQ(Compacted(910, 1), 210);
  EXPECT_EQ(Compacted(120, 30, true, 870), 30);
  EXPECT_EQ(Compacted(120, 120, false, 870), 20);
  EXPECT_EQ(Compacted(12, 12, true, 988), std::nullopt);  // younger than 1 s
}

TEST(Compaction, AdvancesWhenAnEstimateFreedNothing) {
  Timeline timeline;
  timeline.Add({seconds(0), 0, 0});
  timeline.Add({seconds(0), 1000, 1000 * kMb});
  EXPECT_EQ(RevisionToCompact({.fill = FillOf(0, 1000),
                               .compact_revision = 300,
                               .watched_revision = 1000,
                               .knows_all_watchers = true,
                               .now = seconds(5),
                               .election_timeout = seconds(1)},
                              timeline),
            600);
}

TEST(Compaction, NeedsANewRevisionThatFreesEnough) {
  Timeline timeline;
  timeline.Add({seconds(0), 0, 0});
  timeline.Add({seconds(0), 1024, 1024 * kMb});
  const auto after = [&](int64_t compact_revision, int64_t removed_bytes) {
    return RevisionToCompact({.fill = FillOf(0, 810),
                              .compact_revision = compact_revision,
                              .removed_bytes = removed_bytes,
                              .watched_revision = 50,
                              .now = seconds(60),
                              .election_timeout = seconds(1)},
                             timeline);
  };
  EXPECT_EQ(after(49, 0), 50);
  EXPECT_EQ(after(50, 0), std::nullopt);
  EXPECT_EQ(after(40, 47'500'000), 50);
  EXPECT_EQ(after(40, 47'500'001), std::nullopt);
}

TEST(Timeline, IsBounded) {
  Timeline timeline;
  for (int64_t i = 0; i < 5000; ++i) timeline.Add({seconds(i), i, 10 * i});
  EXPECT_EQ(timeline.size(), Timeline::kPointsMax);
  EXPECT_EQ(timeline.RevisionAt(seconds(4990)), 4990);
  EXPECT_LE(timeline.RevisionAt(seconds(100)), 100);
  EXPECT_EQ(timeline.RevisionWith(995), 100);
}

TEST(Defragmentation, NeedsAGainAndRoomAndBacksOff) {
  EXPECT_TRUE(ShouldDefragment({150 * kMb, 100 * kMb, 1000 * kMb}));
  EXPECT_FALSE(ShouldDefragment({140 * kMb, 100 * kMb, 1000 * kMb}));
  EXPECT_TRUE(ShouldDefragment({140 * kMb, 100 * kMb, 1000 * kMb, 140 * kMb}));
  EXPECT_TRUE(ShouldDefragment({100 * kMb, 100 * kMb, 1000 * kMb, -1, 1000 * kMb, 60 * kMb}));
  EXPECT_FALSE(ShouldDefragment({5 * kMb, kMb, 1000 * kMb}));
  EXPECT_FALSE(ShouldDefragment({900 * kMb, 100 * kMb, 300 * kMb}));
  std::optional<Defragmented> last;
  for (int i = 0; i < 20; ++i)
    last = NextDefragmented(last, 100 * kMb, last ? last->time + last->pause : seconds(0));
  EXPECT_EQ(last->pause, std::chrono::hours(24));
  const base::Duration due = last->time + last->pause;
  EXPECT_EQ(NextDefragmented(last, 50 * kMb, due).pause, std::chrono::minutes(1));
  EXPECT_EQ(NextDefragmented(last, 100 * kMb, due + std::chrono::hours(1)).pause,
            std::chrono::minutes(1));
}

TEST(Defragmentation, PacksPagesBeforeTheyFillTheStore) {
  const auto file = [](int64_t data_mb, int64_t packed_mb) {
    return FileFacts{.file_bytes = data_mb * kMb,
                     .used_bytes = data_mb * kMb,
                     .disk_free_bytes = 5000 * kMb,
                     .limit_bytes = 1000 * kMb,
                     .packed_bytes = packed_mb * kMb,
                     .data_bytes = data_mb * kMb};
  };
  EXPECT_FALSE(ShouldDefragment(file(790, 700)));
  EXPECT_TRUE(ShouldDefragment(file(810, 700)));
  EXPECT_FALSE(ShouldDefragment(file(900, 860)));
  const Defragmented last{.pause = std::chrono::hours(24)};
  EXPECT_EQ(PauseEnd(last, file(790, 100)), std::chrono::hours(24));
  EXPECT_EQ(PauseEnd(last, file(810, 700)), std::chrono::minutes(10));
}

TEST(Defragmentation, GainsFromEachThresholdOn) {
  const FileFacts loose{.file_bytes = 800,
                        .used_bytes = 800,
                        .limit_bytes = 1000,
                        .packed_bytes = 750,
                        .data_bytes = 800};
  const struct {
    FileFacts facts;
    int64_t FileFacts::*at_threshold = &FileFacts::file_bytes;
  } cases[] = {
      {{.file_bytes = 150 * kMb, .used_bytes = 100 * kMb}},
      {{.file_bytes = 9 << 20, .used_bytes = 1 << 20}},
      {{.file_bytes = 400, .used_bytes = 100, .limit_bytes = 900}},
      {{.file_bytes = 900, .used_bytes = 700, .file_quota_bytes = 1000}},
      {{.file_bytes = 950, .used_bytes = 850, .file_quota_bytes = 1000}},
      {loose, &FileFacts::data_bytes},
      {loose, &FileFacts::used_bytes},
  };
  for (const auto& c : cases) {
    FileFacts facts = c.facts;
    EXPECT_TRUE(GainsFromDefragmentation(facts)) << &c - cases;
    --(facts.*c.at_threshold);
    EXPECT_FALSE(GainsFromDefragmentation(facts)) << &c - cases;
  }
}

TEST(Defragmentation, IgnoresOnlyANegativeFileQuota) {
  EXPECT_TRUE(GainsFromDefragmentation({.file_bytes = 9, .used_bytes = 8, .file_quota_bytes = 0}));
  EXPECT_FALSE(
      GainsFromDefragmentation({.file_bytes = 9, .used_bytes = 8, .file_quota_bytes = -1}));
}

TEST(Defragmentation, LeavesTheDiskReserveFree) {
  const int64_t needed_bytes = 100 * kMb + mvcc::kDiskReserveBytes;
  EXPECT_TRUE(ShouldDefragment({900 * kMb, 100 * kMb, needed_bytes}));
  EXPECT_FALSE(ShouldDefragment({900 * kMb, 100 * kMb, needed_bytes - 1}));
}

TEST(Defragmentation, DoublesThePauseIfMostOfTheFileIsBackWithin15Minutes) {
  using std::chrono::minutes;
  const Defragmented last{.file_bytes = 100, .time = minutes(60), .pause = minutes(4)};
  const Defragmented next = NextDefragmented(last, 75, minutes(78));
  EXPECT_EQ(next.file_bytes, 75);
  EXPECT_EQ(PauseEnd(next, {}), minutes(78 + 8));
  EXPECT_EQ(NextDefragmented(last, 74, minutes(78)).pause, minutes(1));
  EXPECT_EQ(NextDefragmented(last, 75, minutes(79)).pause, minutes(1));
  EXPECT_EQ(NextDefragmented(std::nullopt, 75, minutes(0)).pause, minutes(1));
}

TEST(PeerStates, TrustOnlyAResponseOfThisCluster) {
  const auto of = [](const absl::StatusOr<peer::Answer>& response) {
    PeerStates states;
    states.Add(response, 0xa);
    return std::tuple(states.watched_revision, states.knows_all_watchers, states.all_idle);
  };
  EXPECT_EQ(of(peer::Answer{200, "a", "\x08\x07"}), std::tuple(int64_t{7}, true, true));
  EXPECT_EQ(of(peer::Answer{200, "a", "\x08\x07\x10\x01"}), std::tuple(int64_t{7}, true, false));
  EXPECT_EQ(of(peer::Answer{404}), std::tuple(INT64_MAX, false, true));
  EXPECT_EQ(of(peer::Answer{200, "b", "\x08\x07"}), std::tuple(INT64_MAX, false, false));
  EXPECT_EQ(of(peer::Answer{200, "a", "\x08"}), std::tuple(INT64_MAX, false, false));
  EXPECT_EQ(of(absl::UnavailableError("down")), std::tuple(INT64_MAX, false, false));
}

TEST(PrefixText, EscapesWhatCouldEndALabel) {
  EXPECT_EQ(PrefixText("/registry/a\"\n\xff\\/"), R"(/registry/a\x22\x0a\xff\x5c/)");
}

}  // namespace
}  // namespace space
