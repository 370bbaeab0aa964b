// Starts: new ones, on what an earlier life left, and those that must be refused.
#include "base/files.h"
#include "member/fixture_for_test.h"
#include "mvcc/backend.h"
#include "wal/scan.h"

namespace member {
namespace {

using base::StatusIs;
using testing::AllOf;
using testing::ElementsAre;
using testing::HasSubstr;

constexpr char kDb[] = "/data/member/snap/db";
constexpr char kWal[] = "/data/member/wal";

class RestartTest : public testing::Test {
 protected:
  std::map<std::string, std::string> Files(const std::string& prefix) {
    std::map<std::string, std::string> files;
    for (const std::string& path : t.disk.AllPaths()) {
      const auto contents = t.disk.Contents(path);
      if (path.starts_with(prefix) && contents.ok()) files[path] = *contents;
    }
    return files;
  }
  void Replace(const std::string& prefix, const std::map<std::string, std::string>& files) {
    for (const auto& [path, contents] : Files(prefix)) ASSERT_OK(t.disk.Remove(path));
    for (const auto& [path, contents] : files) t.disk.Put(path, contents);
  }
  TestMember t;
};

TEST(FirstStartTest, ALoneMemberWaitsForNoElectionTimeout) {
  TestMember t;
  const base::Duration began = t.clock.Monotonic();
  ASSERT_OK(t.StartReady());
  EXPECT_LT(t.clock.Monotonic() - began, t.options.tick * t.options.election_ticks);
}

TEST_F(RestartTest, ReplaysWhatTheFileLacksAndNothingTwice) {
  t.options.backend_batch_interval = std::chrono::hours(1);  // nothing is committed by itself
  ASSERT_OK(t.StartReady());
  t.Put("a", "1");
  t.Put("a", "2");
  ASSERT_OK(t.member->backend().ForceCommit());
  t.Put("a", "3");
  t.Put("b", "1");
  t.Delete("b");
  const auto keys = t.Keys();
  const auto before = t.Keys(5);
  const uint64_t applied = t.member->applied_index();
  EXPECT_LT(t.member->backend().durable_index(), applied);
  t.Kill(/*power=*/true);
  ASSERT_OK(t.Start());
  EXPECT_THAT(t.Keys(), ElementsAre("a=2 c2 m3 v2 l0"));  // what the file holds
  ASSERT_OK(t.Until([&] { return t.member->ready(); }));
  EXPECT_EQ(t.revision(), 6);
  EXPECT_EQ(t.Keys(), keys);
  EXPECT_EQ(t.Keys(5), before);
  // The file is ahead of nothing now: another start applies nothing.
  ASSERT_OK(t.member->Stop());
  ASSERT_OK(t.Start());
  EXPECT_EQ(t.Keys(), keys);
  ASSERT_OK(t.Until([&] { return t.member->ready(); }));
  EXPECT_EQ(t.Keys(), keys);
  EXPECT_EQ(t.Put("a", "4").revision, 7);
}

TEST_F(RestartTest, AnAcknowledgedWriteSurvivesThePowerCutAfterTheFirstStart) {
  ASSERT_OK(t.StartReady());
  ASSERT_OK(t.Put("a", "1").status);
  t.Kill(/*power=*/true);
  ASSERT_TRUE(base::Exists(t.disk, kWal)) << "the directories were not made durable";
  ASSERT_OK(t.StartReady());
  EXPECT_THAT(t.Keys(), ElementsAre("a=1 c2 m2 v1 l0"));
}

TEST_F(RestartTest, AFirstStartThatDidNotGetFarIsDoneAgain) {
  ASSERT_OK(t.Start());  // the log is there, and nothing in it
  const uint64_t id = t.member->id();
  t.Kill(/*power=*/true);
  ASSERT_TRUE(base::Exists(t.disk, kWal));
  ASSERT_OK(t.StartReady());
  EXPECT_EQ(t.member->id(), id);
  EXPECT_OK(t.Put("a", "1").status);
  ASSERT_OK(t.Restart());
  EXPECT_THAT(t.Keys(), ElementsAre("a=1 c2 m2 v1 l0"));
}

TEST_F(RestartTest, AFirstStartIsNotDoneAgainAsSomebodyElse) {
  ASSERT_OK(t.Start());
  t.Kill();
  t.options.initial_cluster = {{"one", {"http://127.0.0.7:2380"}}};
  EXPECT_THAT(t.Start(),
              StatusIs(absl::StatusCode::kFailedPrecondition, HasSubstr("was made for member")));
}

TEST_F(RestartTest, TheOptionsOfANewClusterMustNameTheMember) {
  t.options.name = "two";
  EXPECT_THAT(t.Start(), StatusIs(absl::StatusCode::kFailedPrecondition,
                                  HasSubstr("couldn't find local name \"two\"")));
}

TEST_F(RestartTest, SnapshotsReleaseTheLog) {
  t.options.snapshot_count = 10;
  t.options.snapshot_catchup_entries = 3;
  t.options.wal_segment_bytes = 4096;
  t.options.max_wals = 2;
  t.options.max_snapshots = 2;
  ASSERT_OK(t.StartReady());
  for (int i = 0; i < 100; ++i) t.Put("k" + std::to_string(i % 5), std::string(500, 'x'));
  EXPECT_GE(t.observer.snapshots.size(), 8u);
  ASSERT_OK_AND_ASSIGN(const auto segments, wal::ListSegments(t.disk, kWal));
  EXPECT_LE(segments.size(), 3u);
  EXPECT_GT(segments.front().sequence, 5u);
  const auto markers = [this] {
    size_t count = 0;
    for (const std::string& path : t.disk.AllPaths()) count += path.ends_with(".snap") ? 1 : 0;
    return count;
  };
  EXPECT_GT(markers(), 2u);  // as in etcd, until the next periodic purge
  t.clock.now += std::chrono::seconds(30);
  ASSERT_OK(t.Until([&] { return markers() == 2; }));
  const auto keys = t.Keys();
  t.Kill(/*power=*/true);
  ASSERT_OK(t.StartReady());
  EXPECT_EQ(t.Keys(), keys);
  EXPECT_EQ(t.revision(), 101);
}

TEST_F(RestartTest, ADbBehindTheOldestSegmentIsRefused) {
  t.options.snapshot_count = 5;
  t.options.wal_segment_bytes = 4096;
  t.options.max_wals = 1;
  ASSERT_OK(t.StartReady());
  t.Put("a", "1");
  ASSERT_OK(t.member->backend().ForceCommit());
  ASSERT_OK_AND_ASSIGN(const std::string old_db, t.disk.Contents(kDb));
  for (int i = 0; i < 20; ++i) t.Put("a", std::string(1000, 'x'));
  ASSERT_FALSE(t.observer.snapshots.empty());
  t.Kill();
  t.disk.Put(kDb, old_db);
  EXPECT_THAT(t.Start(), StatusIs(absl::StatusCode::kDataLoss,
                                  HasSubstr("failed to recover v3 backend from snapshot")));
}

TEST_F(RestartTest, ADbAheadOfTheLogIsRefused) {
  ASSERT_OK(t.StartReady());
  t.Put("a", "1");
  const auto old_log = Files(kWal);
  for (int i = 0; i < 5; ++i) t.Put("a", "2");
  ASSERT_OK(t.member->backend().ForceCommit());
  t.Kill();
  Replace(kWal, old_log);
  EXPECT_THAT(t.Start(), StatusIs(absl::StatusCode::kDataLoss,
                                  AllOf(HasSubstr("but the log in /data/member/wal ends at"),
                                        HasSubstr("not of the same time"))));
}

TEST_F(RestartTest, ADbWithoutItsLogIsRefused) {
  ASSERT_OK(t.StartReady());
  t.Put("a", "1");
  ASSERT_OK(t.member->Stop());
  t.member.reset();
  Replace(kWal, {});
  EXPECT_THAT(t.Start(), StatusIs(absl::StatusCode::kFailedPrecondition,
                                  HasSubstr("but there is no log in /data/member/wal")));
}

// Whoever has the lock may be using them.
TEST_F(RestartTest, ScratchFilesStayWhileAnotherProcessHasTheDirectory) {
  ASSERT_OK(t.StartReady());
  const std::string scratch = "/data/member/snap/db.tmp.1";
  t.disk.Put(scratch, "x");
  const auto open = [&] {
    mvcc::BackendOptions options{
        .files = &t.disk, .clock = &base::SystemClock(), .random = &t.random, .path = kDb};
    options.lock_timeout = std::chrono::milliseconds(1);
    return mvcc::Backend::Open(std::move(options)).status();
  };
  EXPECT_THAT(open(), StatusIs(absl::StatusCode::kDeadlineExceeded));
  EXPECT_TRUE(base::Exists(t.disk, scratch));
  ASSERT_OK(t.member->Stop());
  t.member.reset();
  EXPECT_OK(open());
  EXPECT_FALSE(base::Exists(t.disk, scratch));
}

TEST_F(RestartTest, ANewerSchemaIsRefused) {
  ASSERT_OK(t.StartReady());
  ASSERT_OK(t.Until([&] { return t.member->storage_version() == "3.7.0"; }));
  ASSERT_OK(t.member->Stop());
  t.member.reset();
  t.options.version = "3.6.1";
  EXPECT_FALSE(t.Start().ok());
  t.options.version = "3.7.4";
  EXPECT_OK(t.Start());
}

TEST_F(RestartTest, ForceNewClusterLeavesThisMemberAlone) {
  t.options.initial_cluster = {{"one", t.options.peer_urls},
                               {"two", {"http://127.0.0.2:2380"}},
                               {"three", {"http://127.0.0.3:2380"}}};
  ASSERT_OK(t.Start());
  for (int i = 0; i < 20; ++i) t.Step();
  EXPECT_EQ(t.member->membership()->members.size(), 3u);
  const uint64_t id = t.member->id();
  t.Kill();
  ASSERT_OK(t.Start());
  for (int i = 0; i < 100; ++i) t.Step();
  EXPECT_FALSE(t.member->is_leader());
  t.Kill();
  t.options.force_new_cluster = true;
  ASSERT_OK(t.StartReady());
  EXPECT_EQ(t.member->id(), id);
  EXPECT_EQ(t.member->membership()->members.size(), 1u);
  EXPECT_EQ(t.member->membership()->removed.size(), 2u);
  EXPECT_OK(t.Put("a", "1").status);
  t.options.force_new_cluster = false;
  t.Kill(/*power=*/true);
  ASSERT_OK(t.StartReady());
  EXPECT_EQ(t.member->membership()->members.size(), 1u);
  EXPECT_THAT(t.Keys(), ElementsAre("a=1 c2 m2 v1 l0"));
}

TEST_F(RestartTest, ForceNewClusterMakesALearnerTheVoter) {
  ASSERT_OK(t.StartReady());
  const uint64_t id = t.member->id();
  cluster::Member self = *t.member->membership()->Find(id);
  ASSERT_OK(t.member->Stop());
  t.member.reset();
  {
    ASSERT_OK_AND_ASSIGN(
        const auto backend,
        mvcc::Backend::Open(
            {.files = &t.disk, .clock = &t.clock, .random = &t.random, .path = kDb}));
    self.is_learner = true;
    const cluster::Member lost{.id = 7, .peer_urls = {"http://127.0.0.2:2380"}, .name = "two"};
    for (const cluster::Member& member : {self, lost}) {
      backend->Put(mvcc::Bucket::kMembers, base::IdToHex(member.id), cluster::EncodeMember(member));
    }
    ASSERT_OK(backend->Stop());
  }
  t.options.force_new_cluster = true;
  ASSERT_OK(t.StartReady());
  EXPECT_FALSE(t.member->membership()->Find(id)->is_learner);
  EXPECT_OK(t.Put("a", "1").status);
  t.options.force_new_cluster = false;
  t.Kill(/*power=*/true);
  ASSERT_OK(t.StartReady());
  EXPECT_THAT(t.member->membership()->Voters(), ElementsAre(id));
  EXPECT_THAT(t.Keys(), ElementsAre("a=1 c2 m2 v1 l0"));
}

TEST_F(RestartTest, TheDbOfOneMemberAndTheLogOfAnotherAreRefused) {
  ASSERT_OK(t.StartReady());
  ASSERT_OK(t.member->Stop());
  t.member.reset();
  const auto db = Files(kDb);
  Replace("/data/", {});
  t.options.peer_urls = {"http://127.0.0.2:2380"};
  t.options.initial_cluster = {{"one", t.options.peer_urls}};
  ASSERT_OK(t.StartReady());
  t.Put("a", "1");
  ASSERT_OK(t.member->Stop());
  t.member.reset();
  Replace(kDb, db);
  EXPECT_THAT(t.Start(),
              StatusIs(absl::StatusCode::kDataLoss, HasSubstr("they are of two members")));
}

TEST_F(RestartTest, ADbOfAnotherHistoryIsRefused) {
  ASSERT_OK(t.StartReady());
  ASSERT_OK(t.Restart());  // a further term
  t.Put("theirs", "1");
  ASSERT_OK(t.member->Stop());
  t.member.reset();
  const auto db = Files(kDb);
  Replace("/data/", {});
  ASSERT_OK(t.StartReady());
  for (int i = 0; i < 20; ++i) t.Put("ours", "1");
  t.Kill();
  Replace(kDb, db);
  EXPECT_THAT(t.Start(), StatusIs(absl::StatusCode::kDataLoss,
                                  AllOf(HasSubstr("different histories"), HasSubstr("Put back"))));
}

TEST_F(RestartTest, ADbThatLacksAFoundingMemberIsRefused) {
  t.options.initial_cluster["two"] = {"http://127.0.0.2:2380"};
  ASSERT_OK(t.Start());
  t.Step();
  ASSERT_OK(t.member->Stop());
  t.member.reset();
  const auto db = Files(kDb);
  Replace("/data/", {});
  t.options.initial_cluster["two"] = {"http://127.0.0.3:2380"};
  ASSERT_OK(t.Start());
  t.Step();
  t.Kill();
  Replace(kDb, db);
  EXPECT_THAT(t.Start(), StatusIs(absl::StatusCode::kDataLoss, HasSubstr("of two clusters")));
}

TEST_F(RestartTest, AnOlderCopyOfTheDbIsCompletedFromTheLog) {
  ASSERT_OK(t.StartReady());
  t.Put("a", "1");
  ASSERT_OK(t.member->backend().ForceCommit());
  const auto db = Files(kDb);
  ASSERT_OK(t.Restart());
  t.Put("a", "2");
  t.Kill();
  Replace(kDb, db);
  ASSERT_OK(t.StartReady());
  EXPECT_THAT(t.Keys(), ElementsAre("a=2 c2 m3 v2 l0"));
}

TEST_F(RestartTest, ASnapshotThatCannotBeSavedEndsItBeforeAnyAnswer) {
  t.options.snapshot_count = 5;
  ASSERT_OK(t.StartReady());
  // The marker's file fails wherever it comes, among writes that are under way.
  for (uint64_t n = 1; n <= 60; ++n) {
    SCOPED_TRACE("operation " + std::to_string(n));
    t.disk.FailAt(n, absl::InternalError("input/output error"), /*only_once=*/true);
    int late = 0;
    for (int i = 0; i < 12 && t.observer.fatal.ok(); ++i) {
      pb::PutRequest put;
      put.set_key("a");
      t.member->Propose(RequestKind::kPut, put.SerializeAsString(),
                        std::make_unique<CallbackProposal>([&](const ApplyResult& result) {
                          late += result.status.ok() && !t.observer.fatal.ok() ? 1 : 0;
                        }));
      t.Step();
    }
    EXPECT_EQ(late, 0);
    ASSERT_OK(t.Restart());
  }
}

}  // namespace
}  // namespace member
