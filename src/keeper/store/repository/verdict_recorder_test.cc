#include "repository/verdict_recorder.h"

#include <cstdlib>
#include <map>
#include <memory>

#include "base/testing.h"
#include "stores/decorators.h"
#include "stores/testing/manual_time.h"
#include "stores/testing/memory_store.h"
#include "support/memory_files.h"

namespace repository {
namespace {

using std::chrono::hours;
using std::chrono::minutes;
using std::chrono::seconds;

class CountingBucket final : public stores::Decorator {
 public:
  explicit CountingBucket(const base::Clock& clock)
      : Decorator(std::make_unique<stores::MemoryStore>(clock)) {}

  absl::Status Replace(std::string_view name, std::string_view bytes,
                       const stores::Deadline& deadline) override {
    if (changes_left-- <= 0) return absl::UnavailableError("down");
    if (write_once && Stat(name, deadline).ok()) return absl::AlreadyExistsError("it exists");
    ++versions[std::string(name)];
    return Decorator::Replace(name, bytes, deadline);
  }
  absl::Status Delete(std::string_view name, const stores::Deadline& deadline) override {
    if (changes_left-- <= 0) return absl::UnavailableError("down");
    return Decorator::Delete(name, deadline);
  }

  int64_t changes_left = INT64_MAX;
  bool write_once = false;
  std::map<std::string, int> versions;
};

class VerdictRecorderTest : public testing::Test, public Backends {
 protected:
  void SetUp() override {
    const vault::SigningKey key = vault::SigningKey::Generate(random_);
    ASSERT_OK(base::WriteFileAtomically(files_, "/sign", key.ToSecret().view(), 0600));
    Start();
  }
  absl::StatusOr<std::shared_ptr<stores::Store>> OpenStore(const config::Store&) override {
    return bucket_;
  }
  capture::Network& network() override { std::abort(); }

  Repository backups() {
    return Repository::Of({files_, clock_, random_, this}, config_, config_.clusters[0]);
  }
  void Start() {
    ASSERT_OK_AND_ASSIGN(recorder_, VerdictRecorder::Open(backups(), "node1", kVerdictEvery));
    recorder_->Note({});
  }
  absl::Status Step(base::Duration after, bool at_risk = false) {
    clock_.Advance(after);
    recorder_->Note({.causes = std::vector<Cause>(at_risk ? 1 : 0)});
    return recorder_->Deliver("bucket", backups().Deadlines());
  }
  base::Duration RecordedTime() {
    const KeeperRecords records =
        ReadVerdicts(OpenRecords(backups(), false).value(), began_, clock_.Wall());
    EXPECT_THAT(records.failures, testing::IsEmpty());
    base::Duration total{0};
    for (const KeeperRecord& keeper : records.keepers) {
      for (const Diary& diary : keeper.diaries) {
        for (const VerdictSpan& span : diary.spans) total += span.to - span.from;
      }
    }
    return total;
  }
  size_t StoredObjects() { return bucket_->List({}, backups().Deadlines()()).value().size(); }

  stores::ManualClock clock_;
  const catalog::Time began_ = clock_.Wall();
  base::SeededRandom random_{1};
  test_support::MemoryFiles files_;
  const std::shared_ptr<CountingBucket> bucket_ = std::make_shared<CountingBucket>(clock_);
  const config::Config config_{.state_dir = "/state",
                               .signing_key_file = "/sign",
                               .stores = {{.name = "bucket"}},
                               .clusters = {{.name = "prod", .stores = {"bucket"}}}};
  std::unique_ptr<VerdictRecorder> recorder_;
};

TEST_F(VerdictRecorderTest, NoNameGetsAThousandVersionsAndOldCopiesGo) {
  for (int minute = 0; minute < 37 * 60; ++minute) ASSERT_OK(Step(minutes(1)));
  EXPECT_EQ(bucket_->versions.size(), 4u);
  for (const auto& [name, versions] : bucket_->versions) EXPECT_LT(versions, 1000) << name;
  EXPECT_EQ(StoredObjects(), 2u);
  EXPECT_EQ(RecordedTime(), hours(37));
}

TEST_F(VerdictRecorderTest, AVerdictThatFlapsCostsOneWriteInFiveSeconds) {
  for (int second = 0; second < 200; ++second) ASSERT_OK(Step(seconds(1), second % 2 == 0));
  int writes = 0;
  for (const auto& [name, versions] : bucket_->versions) writes += versions;
  EXPECT_LE(writes, 41);
  ASSERT_OK(Step(minutes(1)));
  EXPECT_EQ(RecordedTime(), seconds(260));
}

TEST_F(VerdictRecorderTest, ABucketThatOverwritesNothingStaysCurrent) {
  bucket_->write_once = true;
  for (int minute = 1; minute <= 10; ++minute) {
    ASSERT_OK(Step(minutes(1)));
    EXPECT_EQ(RecordedTime(), minutes(minute));
  }
  EXPECT_EQ(StoredObjects(), 2u);
}

TEST_F(VerdictRecorderTest, WhatAStoreMissedSurvivesACrashAtAnyChange) {
  bucket_->write_once = true;  // so each delivery also deletes
  for (int changes = 0; changes < 8; ++changes) {
    bucket_->changes_left = changes;
    while (Step(minutes(1)).ok()) {
    }
    bucket_->changes_left = INT64_MAX;
    Start();
    ASSERT_OK(Step(minutes(1)));
    EXPECT_EQ(RecordedTime(), clock_.Wall() - began_) << changes;
    EXPECT_FALSE(base::Exists(files_, "/state/prod=verdicts.jsonl"));
  }
}

TEST_F(VerdictRecorderTest, NothingIsSaidOfAPauseOrAStepOfTheClock) {
  ASSERT_OK(Step(minutes(1)));
  ASSERT_OK(Step(seconds(63)));
  ASSERT_OK(Step(hours(1)));
  clock_.SetAhead(hours(24));
  ASSERT_OK(Step(minutes(1)));
  ASSERT_OK(Step(minutes(1)));
  EXPECT_EQ(RecordedTime(), minutes(2));

  // The diary in use is found although another has a later name.
  clock_.SetAhead(hours(0));
  ASSERT_OK(Step(minutes(1)));
  const KeeperRecords last = ReadLastVerdicts(OpenRecords(backups(), false).value(), clock_.Wall());
  EXPECT_THAT(last.keepers.at(0).diaries,
              testing::Contains(testing::Property(&Diary::to, clock_.Wall())));
}

}  // namespace
}  // namespace repository
