// Backend::SetCommitLimit: nothing takes an entry above the limit into the file.
#include <future>
#include <string>
#include <thread>

#include "mvcc/fixture_for_test.h"

namespace mvcc {
namespace {

class CommitLimitTest : public testing::Test {
 protected:
  // Runs the loop for a second, and returns when it wants to run again.
  base::Duration RunLoop() {
    base::Duration wait{};
    for (int i = 0; i < 100; ++i) {
      clock_.now += std::chrono::milliseconds(10);
      wait = t_.backend->RunOnce();
    }
    return wait;
  }

  ManualClock clock_;
  TestStore t_{{.clock = &clock_}};
};

TEST_F(CommitLimitTest, ACommitWaitsForTheLimitAndTheLoopSleeps) {
  ASSERT_OK(t_.Open());
  t_.backend->SetCommitLimit(0);
  t_.Put("a", "1");
  RunLoop();
  t_.Put("b", "2");
  bool committed = false;
  t_.backend->RequestCommit([&](const absl::Status& status) { committed = status.ok(); });
  EXPECT_EQ(RunLoop(), base::Duration::max());
  EXPECT_EQ(t_.backend->durable_index(), 0U);
  EXPECT_TRUE(t_.backend->sizes().commit_held);
  EXPECT_EQ(t_.Get({.key = "a", .range_end = "c"}).size(), 2U);

  t_.backend->SetCommitLimit(1);
  RunLoop();
  EXPECT_EQ(t_.backend->durable_index(), 1U);
  EXPECT_FALSE(committed);

  t_.backend->SetCommitLimit(2);
  RunLoop();
  EXPECT_EQ(t_.backend->durable_index(), 2U);
  EXPECT_TRUE(committed);
}

TEST_F(CommitLimitTest, NoImageDefragmentationOrStopPassesIt) {
  ASSERT_OK(t_.Open());
  t_.Put("a", "1");
  ASSERT_OK(t_.backend->ForceCommit());
  t_.backend->SetCommitLimit(1);
  t_.Put("b", "2");
  EXPECT_TRUE(absl::IsUnavailable(t_.backend->Image().status()));
  EXPECT_TRUE(absl::IsUnavailable(t_.backend->Hash().status()));
  ASSERT_OK(t_.backend->Defragment());
  EXPECT_EQ(t_.Get({.key = "b"}).size(), 1U);

  ASSERT_OK(t_.Reopen());
  EXPECT_EQ(t_.backend->consistent_index(), 1U);
  EXPECT_EQ(t_.store->current_revision(), 2);
}

TEST_F(CommitLimitTest, ACompactionAboveItDeletesNothing) {
  ASSERT_OK(t_.Open());
  t_.backend->SetCommitLimit(0);
  for (const char* value : {"1", "2", "3", "4"}) t_.Put("a", value);
  ASSERT_OK(t_.Compact(3));
  const uint64_t first = t_.index;
  ASSERT_OK(t_.Compact(5));
  t_.backend->SetCommitLimit(first);
  RunLoop();
  EXPECT_EQ(t_.store->stats().compactions_running, 1U);

  ASSERT_OK(t_.Reopen());
  EXPECT_EQ(t_.store->compact_revision(), 3);
  EXPECT_EQ(t_.Get({.key = "a", .revision = 3}).size(), 1U);
}

TEST(CommitLimitThreadTest, PendingBytesStayCappedUntilItRisesOrTheOwnerStops) {
  for (const bool stops : {false, true}) {
    TestStore t({.threaded = true, .pending_bytes_max = 1000});
    ASSERT_OK(t.Open());
    t.backend->SetCommitLimit(0);
    t.Put("a", std::string(2000, 'v'));
    auto next = std::async(std::launch::async, [&t] { t.Put("b", "v"); });
    while (!t.backend->sizes().commit_held) std::this_thread::yield();
    EXPECT_EQ(next.wait_for(std::chrono::milliseconds(20)), std::future_status::timeout);
    stops ? t.backend->PrepareToStop() : t.backend->SetCommitLimit(1);
    next.get();
    EXPECT_EQ(t.backend->durable_index(), stops ? 0U : 1U);
  }
}

TEST(CommitLimitThreadTest, AForcedCommitGivesUpOnALimitThatDoesNotMove) {
  const base::ScratchDirectory scratch;
  ASSERT_OK_AND_ASSIGN(const auto backend,
                       Backend::Open({.files = &base::PosixFiles(),
                                      .clock = &base::SystemClock(),
                                      .random = &base::SystemRandom(),
                                      .path = scratch / "db",
                                      .commit_limit_timeout = std::chrono::milliseconds(10)}));
  backend->Start();
  backend->SetCommitLimit(0);
  ASSERT_OK(backend->BeginEntry());
  backend->EndEntry(1, 1);
  EXPECT_TRUE(absl::IsUnavailable(backend->ForceCommit()));
  backend->SetCommitLimit(1);
  EXPECT_OK(backend->ForceCommit());
  EXPECT_EQ(backend->durable_index(), 1U);
}

}  // namespace
}  // namespace mvcc
