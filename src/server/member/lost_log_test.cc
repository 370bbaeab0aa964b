// Members whose log was lost, and starts with --force-new-cluster.
#include "member/lost_log.h"

#include "member/cluster_for_test.h"
#include "member/data_dir_for_test.h"

namespace member {
namespace {

class LostLogTest : public ClusterTest {
 protected:
  // Steps until `node` has met a fatal error, which Step() would take for a failure.
  absl::Status UntilFatal(Node& node) {
    node.stopped = true;
    EXPECT_TRUE(Until([&node] {
      node.runtime->RunOnce();
      return !node.observer.fatal.ok();
    }));
    return node.observer.fatal;
  }
};

TEST_F(LostLogTest, AWipedFounderThatReachesAPeerIsRefused) {
  Start();
  Node& wiped = Follower();
  wiped.Kill(nullptr);
  ASSERT_OK(base::RemoveTree(wiped.disk, "/data"));
  EXPECT_THAT(wiped.Start(), base::StatusIs(absl::StatusCode::kFailedPrecondition,
                                            testing::HasSubstr("already been bootstrapped")));
  EXPECT_FALSE(base::Exists(wiped.disk, "/data"));
}

TEST_F(LostLogTest, AWipedFounderThatStartsFirstElectsNobodyWhoLacksAWrite) {
  Start();
  Node& leader = Leader();
  Node& stale = Follower();
  Node& wiped = **std::find_if(nodes_.begin(), nodes_.end(), [&](const auto& node) {
    return node.get() != &leader && node.get() != &stale;
  });
  ASSERT_OK(stale.member->Stop());
  stale.Kill(nullptr);
  Put(leader, "acknowledged");
  leader.Kill(nullptr);
  wiped.Kill(nullptr);
  ASSERT_OK(base::RemoveTree(wiped.disk, "/data"));

  for (int start = 0; start < 2; ++start) {  // the second one finds a log
    wiped.Kill(nullptr);
    ASSERT_OK(wiped.Start());
    for (int i = 0; i < 5; ++i) Step();
  }
  ASSERT_OK(stale.Start());
  EXPECT_TRUE(IsLostLog(UntilFatal(wiped)));
  EXPECT_FALSE(stale.member->is_leader());
  wiped.Kill(nullptr);
  EXPECT_THAT(wiped.Start(), base::StatusIs(absl::StatusCode::kFailedPrecondition,
                                            testing::HasSubstr("has lost part of its log")));
}

TEST(OtherHistory, StopsEveryStartOnceItIsRecorded) {
  for (const bool power : {false, true}) {
    bool recorded = false;
    for (uint64_t step = 1; !recorded; ++step) {
      TestMember t;
      ASSERT_OK(t.StartReady());
      t.Kill();
      t.disk.FailAt(step, absl::InternalError("crash"));
      recorded = RememberOtherHistory(t.options).ok();
      t.Kill(power);
      const absl::Status marked = CheckNoOtherHistory(t.options);
      EXPECT_FALSE(recorded && marked.ok());
      EXPECT_EQ(t.StartReady(), marked) << step;
    }
  }
}

TEST(OtherHistory, IsForgottenOnlyOnceAForcedMemberStandsAlone) {
  struct Forced : TestCluster {
    using TestCluster::nodes_;
    using TestCluster::random_;
    using TestCluster::TestCluster;
  };
  bool was_cut = true;
  for (uint64_t step = 1; was_cut; ++step) {
    SCOPED_TRACE(step);
    Forced cluster(step);
    cluster.StartAll();
    ASSERT_TRUE(cluster.Until([&] { return cluster.AllReady(); }));
    for (auto& other : cluster.nodes_) other->Kill(nullptr);
    Node& node = *cluster.nodes_[0];
    ASSERT_OK(RememberOtherHistory(node.options));
    node.options.force_new_cluster = true;
    node.disk.FailAt(step, absl::InternalError("power cut"));
    was_cut = !node.Start().ok();
    node.Kill(&cluster.random_);

    node.options.force_new_cluster = was_cut && !CheckNoOtherHistory(node.options).ok();
    ASSERT_OK(node.Start());
    EXPECT_TRUE(cluster.Until([&] { return node.member->ready(); }));
  }
}

TEST_F(LostLogTest, AFounderThatStartsLateVotes) {
  ASSERT_OK(nodes_[0]->Start());
  ASSERT_OK(nodes_[1]->Start());
  Put(Leader(), "k");
  Leader().Kill(nullptr);
  ASSERT_OK(nodes_[2]->Start());
  Put(Leader(), "k");
}

TEST_F(LostLogTest, AnUnknownCandidateEndsALoneFounderOnlyInItsFirstMinute) {
  Node& founder = *nodes_[0];
  founder.options.initial_cluster = {{"m0", {Node::Url(0)}}};
  const auto campaign_after = [&](base::Duration time) {
    ASSERT_OK(founder.Start());
    Put(Leader(), "k");
    Step(time);
    Put(Leader(), "k");
    network_.Send(
        {.type = raft::MessageType::kPreVote, .to = founder.member->id(), .from = 77, .term = 9});
  };
  campaign_after(std::chrono::minutes(2));
  for (int i = 0; i < 10; ++i) Step();
  Put(founder, "k");

  founder.Kill(nullptr);
  ASSERT_OK(base::RemoveTree(founder.disk, "/data"));
  campaign_after(std::chrono::seconds(2));
  EXPECT_TRUE(IsLostLog(UntilFatal(founder)));
}

TEST_F(LostLogTest, ForceNewClusterDropsAnUncommittedRemovalOfTheSurvivor) {
  Start();
  Node& leader = Leader();
  Node& survivor = Follower();
  Put(survivor, "before");
  for (int i = 0; i < 300; ++i) Step();
  const uint64_t id = survivor.member->id();
  Result removal;
  leader.member->RemoveMember(id, Into(&removal));
  BeginPut(leader, "behind");
  Step();  // the leader sends both entries, and never learns that they have arrived
  for (auto& node : nodes_) node->stopped = node.get() != &survivor;
  for (int i = 0; i < 3; ++i) Step();
  ASSERT_FALSE(removal->has_value());
  for (auto& node : nodes_) node->Kill(nullptr);

  for (const bool force : {true, false}) {
    survivor.options.force_new_cluster = force;
    ASSERT_OK(survivor.Start());
    ASSERT_TRUE(Until([&] { return survivor.member->ready(); }));
    EXPECT_THAT(survivor.member->membership()->Voters(), testing::ElementsAre(id));
    EXPECT_EQ(Count(survivor, "before"), 1);
    EXPECT_EQ(Count(survivor, "behind"), 1);
    survivor.Kill(&random_);
  }
}

using LogMarkerTest = DataDirTest;

TEST_F(LogMarkerTest, IsForgottenDurablyOrNotAtAll) {
  for (const bool lost : {true, false}) {
    SCOPED_TRACE(lost ? "log-lost" : "other-history");
    const auto forget = lost ? ForgetLostLog : ForgetOtherHistory;
    const auto check = lost ? CheckLogNotLost : CheckNoOtherHistory;
    EXPECT_OK(forget(options_));
    ASSERT_OK(lost ? RememberLostLog(options_, LostLogError("behind"))
                   : RememberOtherHistory(options_));
    for (const uint64_t step : {1U, 2U}) {
      disk_.FailAt(step, absl::InternalError("bad cable"), /*only_once=*/true);
      EXPECT_TRUE(absl::IsInternal(forget(options_)));
      disk_.CrashAll(/*keep=*/false);
      EXPECT_TRUE(absl::IsFailedPrecondition(check(options_)));
    }
    EXPECT_OK(forget(options_));
    disk_.CrashAll(/*keep=*/false);
    EXPECT_OK(check(options_));
  }
}

TEST_F(LogMarkerTest, AnotherHistoryNamesWhatToMoveAndEndsWithItsLog) {
  ASSERT_OK(RememberOtherHistory(options_));
  EXPECT_TRUE(FailsWith(CheckNoOtherHistory(options_), std::nullopt, "/data/member away"));
  options_.data_dir = "/other";
  options_.wal_dir = paths_.wal_dir;
  EXPECT_TRUE(FailsWith(CheckNoOtherHistory(options_), std::nullopt,
                        "/other/member and the files of --wal-dir away"));
  ASSERT_OK(disk_.Remove(SegmentPath({})));
  EXPECT_OK(CheckNoOtherHistory(options_));
}

TEST_F(LogMarkerTest, ALogThatCannotBeListedDoesNotCountAsGone) {
  using Path = const std::string&;
  struct StatOnlyFiles final : base::Files {
    absl::StatusOr<base::FileInfo> Stat(Path) override { return base::FileInfo{}; }
    absl::StatusOr<std::unique_ptr<base::File>> Open(Path, const base::OpenOptions&) override {
      return denied;
    }
    absl::StatusOr<std::vector<std::string>> List(Path) override { return denied; }
    absl::Status MakeDirectory(Path, uint32_t) override { return denied; }
    absl::Status Rename(Path, Path) override { return denied; }
    absl::Status Remove(Path) override { return denied; }
    absl::Status SyncDirectory(Path) override { return denied; }
    absl::StatusOr<uint64_t> FreeBytes(Path) override { return denied; }
    absl::Status denied = absl::PermissionDeniedError("permission denied");
  } files;
  EXPECT_EQ(CheckNoOtherHistory({.data_dir = "/data", .files = &files}), files.denied);
}

}  // namespace
}  // namespace member
