#include "changes/index.h"

#include <deque>

#include "base/testing.h"
#include "changes/sizes.h"
#include "changes/test_objects.h"
#include "support/memory_files.h"

namespace changes {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

class IndexTest : public ::testing::Test {
 protected:
  IndexTest() {
    for (int hour = 0; hour < 3; ++hour) {
      history_.Put("/registry/leases/a/l", "x");
      history_.Delete("/registry/events/a/e");
      CloseSegment();
      history_.Delete(fmt::format("/registry/secrets/a/s{}", hour));
      CloseSegment();
      history_.Wait(std::chrono::hours(1));
    }
  }

  void CloseSegment() {
    const auto steps = history_.Take();
    events::SegmentWriter writer({.cluster = "prod", .first_revision = steps[0].revision});
    for (const auto& step : steps) writer.Add(step.View());
    catalog::Object& segment = segments_.emplace_back();
    segment.name = segment.stored_sha256 = std::to_string(segments_.size());
    segment.first_seen = segment.last_seen = {history_.now(), history_.now()};
    stored_[segment.name] = writer.Finish({});
    pieces_.push_back({&segment, steps.front().revision, steps.back().revision});
  }

  Index Open(const Cache& cache) {
    fetched_ = 0;
    return Index(
        pieces_,
        [this](const catalog::Object& segment) -> absl::StatusOr<std::string> {
          ++fetched_;
          if (!stored_.contains(segment.name)) return absl::DataLossError("damaged");
          return stored_[segment.name];
        },
        cache);
  }
  static std::vector<catalog::Range> RangesIn(Index& index, const std::string& key,
                                              size_t count_max = 100) {
    std::vector<catalog::Range> ranges;
    EXPECT_OK(
        index.ForEachRangeWith({key}, [&](const catalog::Range& range) -> absl::StatusOr<bool> {
          ranges.push_back(range);
          return ranges.size() < count_max;
        }));
    return ranges;
  }
  std::vector<catalog::Range> RangesWith(const std::string& key) {
    Index index = Open(cache_);
    return RangesIn(index, key);
  }
  Minutes Count(const Cache& cache) {
    return Open(cache).CountPerMinute([] { return true; }).value().minutes;
  }

  test_support::MemoryFiles files_;
  base::SeededRandom random_{1};
  const Cache cache_{files_, random_, "/cache", {vault::Identity::Generate(random_)}};
  samples::History history_;
  std::deque<catalog::Object> segments_;
  std::vector<catalog::Piece> pieces_;
  std::map<std::string, std::string> stored_;
  int fetched_ = 0;
};

TEST_F(IndexTest, CountsAndFindsAndReadsEachSegmentOnce) {
  const Minutes minutes = Count(cache_);
  ASSERT_EQ(minutes.size(), 3);
  EXPECT_EQ(minutes.begin()->first, 1786328045 / 60);
  EXPECT_EQ(minutes.begin()->second, (MinuteCounts{.changes = 3, .deletions = 1}));
  EXPECT_EQ(fetched_, 6);

  EXPECT_EQ(Count(cache_), minutes);
  EXPECT_EQ(fetched_, 0);
  EXPECT_THAT(RangesWith("/registry/secrets/a/s1"), ElementsAre(catalog::Range{7, 7}));
  EXPECT_THAT(RangesWith("/never"), IsEmpty());
  EXPECT_EQ(fetched_, 0);
}

TEST_F(IndexTest, ASearchIndexesOnlyAsFarBackAsItGoes) {
  Index index = Open(cache_);
  EXPECT_THAT(RangesIn(index, "/registry/leases/a/l", 2),
              ElementsAre(catalog::Range{8, 9}, catalog::Range{5, 6}));
  EXPECT_EQ(fetched_, 4);
}

TEST_F(IndexTest, FollowsTheArchive) {
  Count(cache_);
  history_.Wait(-std::chrono::hours(1));
  history_.Put("/new", "x");
  CloseSegment();
  segments_[2].stored_sha256 = "rewrapped";
  pieces_.erase(pieces_.begin(), pieces_.begin() + 2);

  EXPECT_THAT(RangesWith("/new"), ElementsAre(catalog::Range{11, 11}));
  EXPECT_EQ(fetched_, 2);
  EXPECT_EQ(Count(cache_).rbegin()->second.changes, 4);
  EXPECT_EQ(files_.List("/cache")->size(), 4);
}

TEST_F(IndexTest, StopsWhenToldAndSaysWhatIsLeft) {
  int allowed = 1;
  ASSERT_OK_AND_ASSIGN(const Activity activity,
                       Open(cache_).CountPerMinute([&] { return allowed-- > 0; }));
  EXPECT_EQ(activity.hours_pending, 2);
  EXPECT_EQ(activity.minutes.size(), 1);
}

TEST_F(IndexTest, FilesAreEncryptedAndRebuiltIfCutShortOrForeign) {
  const Minutes minutes = Count(cache_);
  const std::vector<std::string> names = files_.List("/cache").value();
  for (const std::string& name : names) {
    const std::string bytes = base::ReadFile(files_, "/cache/" + name).value();
    EXPECT_TRUE(bytes.starts_with("age-encryption.org/v1")) << name;
    ASSERT_OK(base::WriteFileAtomically(files_, "/cache/" + name, bytes.substr(0, bytes.size() - 1),
                                        0600));
  }
  EXPECT_EQ(Count(cache_), minutes);
  EXPECT_EQ(fetched_, 6);
  EXPECT_EQ(Count(Cache(files_, random_, "/cache", {vault::Identity::Generate(random_)})), minutes);
  EXPECT_EQ(fetched_, 6);
}

TEST_F(IndexTest, ADamagedSegmentMayHoldAnyKeyUntilItIsRepaired) {
  auto taken = stored_.extract("1");
  Index index = Open(cache_);
  EXPECT_THAT(RangesIn(index, "/never"), ElementsAre(catalog::Range{2, 3}));
  EXPECT_TRUE(absl::IsDataLoss(index.warning()));
  stored_.insert(std::move(taken));
  EXPECT_EQ(Count(cache_).begin()->second.changes, 3);
}

TEST(SizeCounter, CountsTheLastVersionOfLiveKeys) {
  samples::History history;
  history.Put("/registry/pods/a/p", "12345");
  history.Put("/registry/pods/a/p", "12");
  history.Put("/registry/secrets/b/s", "gone");
  history.Delete("/registry/secrets/b/s");
  SizeCounter counter;
  for (const auto& step : history.Take()) {
    ASSERT_OK(ForEachEvent(step.View(), [&](const Event& event) { counter.Add(event); }));
  }
  EXPECT_EQ(counter.ToJson().dump(), R"({"namespaces":{"a":{"bytes":20,"keys":1}},)"
                                     R"("resources":{"pods":{"bytes":20,"keys":1}}})");
}

}  // namespace
}  // namespace changes
