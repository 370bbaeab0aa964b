#include <map>
#include <string>

#include "base/testing.h"
#include "mvcc/fixture_for_test.h"
#include "mvcc/usage_meter.h"

namespace mvcc {
namespace {

TEST(PrefixOf, IsTheResourceOrTwoDirectories) {
  EXPECT_EQ(PrefixOf("/registry/pods/ns/a"), "/registry/pods/");
  EXPECT_EQ(PrefixOf("/registry/example.com/widgets/ns/a"), "/registry/example.com/widgets/");
  EXPECT_EQ(PrefixOf("/registry/services/specs/ns/a"), "/registry/services/specs/");
  EXPECT_EQ(PrefixOf("/app/a.b/c/d"), "/app/a.b/");
  EXPECT_EQ(PrefixOf("/app/key"), "/app/");
  EXPECT_EQ(PrefixOf("a//b/c"), "a//b/");
  EXPECT_EQ(PrefixOf("compact_rev_key"), "");
  EXPECT_EQ(PrefixOf("///"), "");
  EXPECT_EQ(PrefixOf("/a/" + std::string(kPrefixBytesMax, 'x') + "/k"), "/a/");
}

TEST(UsageTable, FindsAWriterAmongAMillionPrefixes) {
  UsageTable table;
  int64_t revision = 1;
  const auto add = [&](const std::string& key, int64_t bytes) {
    table.Add(key, {++revision, 0}, {.keys = 1, .live_bytes = bytes});
  };
  for (int i = 0; i < 500; ++i) add(fmt::format("/large/{}/k", i), 1 << 20);
  for (int i = 0; i < 1'000'000; ++i) {
    add(fmt::format(fmt::runtime(i % 2 == 0 ? "/{}/k" : "/jobs/{}/k"), i), 10);
    if (i % 100 == 0) add("/late/writer/k", 10);
    ASSERT_LE(table.size(), UsageTable::kRowsMax);
  }
  std::map<std::string, int64_t> keys;
  int64_t total = 0;
  for (const PrefixUsage& row : table.Rows()) total += keys[row.prefix] = row.counts.keys;
  EXPECT_EQ(total, 1'010'500);
  EXPECT_GT(keys["/late/writer/"], 9'900);
  EXPECT_GT(keys["/jobs/"], 490'000);
  EXPECT_EQ(table.RowOf("/jobs/new/k"), "/jobs/");
}

// Counts what the db holds, without the meter.
UsageCounts CountStored(TestStore& s) {
  UsageCounts counts;
  EXPECT_OK(s.backend->View()->Scan({}, [&](const Record& record) {
    const TestKv kv = ToTestKv(record.value);
    ++counts.history_versions;
    counts.history_bytes += static_cast<int64_t>(kv.key.size() + kv.value.size());
    counts.uncompacted_writes += record.revision.main > s.store->compact_revision() ? 1 : 0;
    return true;
  }));
  for (const TestKv& kv : s.Get({.key = "/", .range_end = kToEnd})) {
    const auto bytes = static_cast<int64_t>(kv.key.size() + kv.value.size());
    counts += {.keys = 1, .live_bytes = bytes, .history_versions = -1, .history_bytes = -bytes};
  }
  return counts;
}

TEST(UsageMeter, FollowsWritesCompactionsAndRestartsWhileItFolds) {
  base::SeededRandom random(base::TestSeed());
  UsageMeter meter;
  ManualClock clock;
  TestStore s({.clock = &clock, .store = {.usage = &meter}});
  ASSERT_OK(s.Open());
  bool folded = false;
  for (int round = 0; round < 12; ++round) {
    for (int i = 0; i < 1000; ++i) {
      const std::string key = fmt::format("/{}/{}/k", random.Below(60), random.Below(60));
      if (random.OneIn(500)) {
        s.Delete(key.substr(0, 2), key.substr(0, 2) + "~");
      } else if (random.OneIn(5)) {
        s.Delete(key);
      } else {
        s.Put(key, std::string(random.Below(200), 'v'));
      }
    }
    if (round % 2 == 1) {
      ASSERT_OK(s.Compact(s.store->current_revision() - static_cast<int64_t>(random.Below(500))));
      if (round == 5) {
        ASSERT_OK(s.Reopen());  // resumes it
      }
      s.FinishCompactions();
    }

    while (meter.CountDeferred(*s.backend).value() > 0) {
    }
    UsageSample sample = meter.Sample();
    folded = folded || sample.folded;
    for (const PrefixUsage& row : sample.rows) {
      ASSERT_GE(std::min({row.counts.keys, row.counts.live_bytes, row.counts.history_bytes}), 0);
    }
    sample.total.writes = sample.total.written_bytes = sample.total.growth_bytes = 0;
    ASSERT_EQ(sample.total, CountStored(s)) << "round " << round;
  }
  EXPECT_TRUE(folded);
}

TEST(UsageMeter, KnowsWhatAWriteReplacesOnEitherSideOfWhatItRemembers) {
  UsageMeter meter;
  ManualClock clock;
  TestStore s({.clock = &clock, .store = {.usage = &meter}});
  ASSERT_OK(s.Open());
  for (size_t i = 0; i < 20; ++i) s.Put(fmt::format("/old/{}", i), std::string(100 + i, 'v'));
  for (int i = 0; i < (1 << 16) - 10; ++i) s.Put("/busy/k", "v");
  for (size_t i = 20; i-- > 0;) s.Put(fmt::format("/old/{}", i), "");
  UsageCounts total = meter.Sample().total;
  total.writes = total.written_bytes = total.growth_bytes = 0;
  EXPECT_EQ(total, CountStored(s));
}

TEST(UsageMeter, CountsALargeDeleteAfterwardsAndBeforeItIsCompacted) {
  for (const bool compact : {false, true}) {
    UsageMeter meter;
    ManualClock clock;
    TestStore s({.clock = &clock, .store = {.usage = &meter}});
    ASSERT_OK(s.Open());
    for (size_t i = 0; i < 1000; ++i) s.Put(fmt::format("/a/{}/k", i % 7 * i), std::string(i, 'v'));
    s.Put("/b/k", "v");
    ASSERT_GT(s.Delete("/a/", "/a0"), 500);
    EXPECT_GT(meter.Sample().total.keys, 300);

    if (compact) {
      ASSERT_OK(s.Compact(s.store->current_revision()));
      s.FinishCompactions();
    }
    for (int step = 0; step < 20; ++step) {
      clock.now += std::chrono::seconds(1);
      s.backend->RunOnce();
    }
    UsageCounts total = meter.Sample().total;
    total.writes = total.written_bytes = total.growth_bytes = 0;
    EXPECT_EQ(total, CountStored(s));
  }
}

TEST(UsageMeter, DoesNotHoldUpACompactionWhileLargeDeletesGoOn) {
  UsageMeter meter;
  ManualClock clock;
  // A slice ends early, as on a slow disk.
  TestStore s({.clock = &clock, .store = {.usage = &meter, .compaction_slice = {}}});
  ASSERT_OK(s.Open());
  s.Put("/b/k", "v");
  ASSERT_OK(s.Compact(s.store->current_revision()));
  bool finished = false;
  s.store->AfterCompactions([&](const absl::Status& status) { finished = status.ok(); });
  for (int step = 0; step < 40 && !finished; ++step) {
    for (int i = 0; i < 500; ++i) s.Put(fmt::format("/a/{}", i), "v");
    ASSERT_EQ(s.Delete("/a/", "/a0"), 500);
    clock.now += std::chrono::seconds(1);
    s.backend->RunOnce();
  }
  EXPECT_TRUE(finished);
  s.FinishCompactions();  // the callback must not outlive the test
}

}  // namespace
}  // namespace mvcc
