// No client waits for what will not come, planned changes of the leader fail no call, and followers
// keep their own limits. Three members with simulated clock, disks and network.
#include <chrono>
#include <string>
#include <vector>

#include "member/cluster_for_test.h"
#include "member/errors.h"

namespace member {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

TEST_F(ClusterTest, ReadsSucceedWhenTheRoundTripOutlastsTheRetryInterval) {
  for (auto& node : nodes_) node->options.election_ticks = 50;
  Start();
  network_.set_delay_steps(17);  // a round trip of 0.7 s
  EXPECT_OK(Await(BeginRead(Follower())).status);
  EXPECT_OK(Await(BeginRead(Leader())).status);
}

TEST_F(ClusterTest, AReadIsNotServedByTheResponseToAnEarlierRequest) {
  Start();
  Node& leader = Leader();
  Node& reader = Follower();
  const Result first = BeginRead(reader);
  Step();
  network_.Hold(reader.member->id(), true);
  for (int i = 0; i < 5; ++i) Step();
  Put(leader, "between");
  int64_t seen = -1;
  reader.member->Read([&](const absl::Status& status) {
    EXPECT_OK(status);
    seen = Count(reader, "between");
  });
  // From here on the reader has no way to confirm anything: only the old response is on its way.
  leader.stopped = true;
  Step();
  network_.Hold(reader.member->id(), false);
  EXPECT_OK(Await(first).status);
  EXPECT_EQ(seen, -1);
  leader.stopped = false;
  ASSERT_TRUE(Until([&] { return seen != -1; }));
  EXPECT_EQ(seen, 1);
}

TEST_F(ClusterTest, ProposalsLostWithTheLeaderFailOnceItsSuccessorWorks) {
  Start();
  Node& survivor = Follower();
  Leader().Kill(nullptr);
  const base::Duration killed = clock_.now;
  EXPECT_EQ(Await(BeginPut(survivor, "lost")).status, TimeoutLeaderFailError());
  EXPECT_LT(clock_.now - killed, survivor.member->request_timeout());
  Put(survivor, "next");
  EXPECT_EQ(Count(survivor, "lost"), 0);
}

TEST_F(ClusterTest, ATransferUnderLoadFailsNoCall) {
  Start();
  network_.set_delay_steps(2);
  std::vector<Result> results;
  int puts = 0;
  for (int step = 0; step < 120; ++step) {
    if (step % 40 == 5) Leader().member->MoveLeader(Follower().member->id(), [](const auto&) {});
    for (auto& node : nodes_) {
      results.push_back(BeginPut(*node, fmt::format("k{}", puts++)));
      results.push_back(BeginRead(*node));
    }
    Step();
  }
  for (const Result& result : results) ASSERT_OK(Await(result).status);
  ExpectEqual();
  EXPECT_GE(Leader().member->term(), 5u);
  EXPECT_EQ(Leader().member->store().current_revision(), puts + 1);
}

TEST_F(ClusterTest, ALeaderThatIsRemovedHandsOverFirst) {
  Start();
  Node& removed = Leader();
  Node& client = Follower();
  Result removal;
  std::vector<Result> puts;
  for (int step = 0; step < 60; ++step) {
    if (step == 5) client.member->RemoveMember(removed.member->id(), Into(&removal));
    puts.push_back(BeginPut(client, "k"));
    Step();
  }
  EXPECT_OK(Await(removal).status);
  EXPECT_NE(client.member->leader(), removed.member->id());
  for (const Result& put : puts) ASSERT_OK(Await(put).status);
  EXPECT_EQ(client.member->store().current_revision(), 61);
  EXPECT_EQ(client.member->membership()->members.size(), 2u);
}

TEST_F(ClusterTest, ALeaderThatIsRemovedPassesOnWhatWasOnItsWayToIt) {
  Start();
  Node& removed = Leader();
  Node& client = Follower();
  network_.set_link_bytes(100);
  const Result put = BeginPut(client, "k", std::string(3000, 'v'));
  Result removal;
  removed.member->RemoveMember(removed.member->id(), Into(&removal));
  for (int step = 0; client.member->membership()->members.size() == 3; ++step) {
    ASSERT_LT(step, 500);
    Step(milliseconds(1));
  }
  network_.Part({removed.member->id()});  // as the real transport does
  EXPECT_OK(Await(put).status);
}

TEST_F(ClusterTest, AWriteDoesNotWaitWithAForwardedMembershipChange) {
  Start();
  Node& client = Follower();
  Result removal;
  client.member->RemoveMember(Leader().member->id(), Into(&removal));
  const Result put = BeginPut(client, "k");
  for (int step = 0; step < 50; ++step) Step(milliseconds(1));
  EXPECT_TRUE(put->has_value());
  EXPECT_FALSE(removal->has_value());
  EXPECT_OK(Await(put).status);
  EXPECT_OK(Await(removal).status);
}

TEST_F(ClusterTest, ACrashedLeaderIsReplacedWellWithinTheElectionTimeout) {
  for (auto& node : nodes_) node->options.snapshot_count = 1000;
  for (size_t round = 0; round < 6; ++round) {
    Start();
    Node& leader = Leader();
    // Either survivor may have the shorter log.
    Node& behind = *nodes_[round % 3];
    if (&behind != &leader) network_.Part({behind.member->id()});
    Put(leader, "k");
    const uint64_t id = leader.member->id();
    leader.Kill(nullptr);
    Step();
    network_.Part({});
    const base::Duration crashed = clock_.now;
    network_.ReportDown(id);
    const auto has_leader = [&](const auto& node) {
      return node->member != nullptr && node->member->is_leader();
    };
    while (std::none_of(nodes_.begin(), nodes_.end(), has_leader)) {
      Step(milliseconds(1));
      ASSERT_LT(clock_.now - crashed, milliseconds(125));
    }
  }
}

TEST_F(ClusterTest, AWrongSuspicionDeposesNobody) {
  Start();
  Node& leader = Leader();
  const uint64_t term = leader.member->term();
  network_.host(*Follower().member).OnPeerDown(leader.member->id());
  for (int i = 0; i < 100; ++i) Step();
  EXPECT_TRUE(leader.member->is_leader());
  EXPECT_EQ(leader.member->term(), term);
  Put(Follower(), "k");
}

TEST_F(ClusterTest, ARenewalOfAnExpiredLeaseWaitsForTheRevocationUnlessItIsCancelled) {
  Start();
  Node& leader = Leader();
  Grant(leader, 7, 2);
  leader.runtime->apply().set_busy(true);
  ASSERT_TRUE(Until([&] { return leader.member->lessor().stats().expired > 0; }));
  std::optional<absl::StatusOr<int64_t>> patient;
  std::optional<absl::StatusOr<int64_t>> gone;
  const auto cancelled = std::make_shared<std::atomic<bool>>(false);
  leader.member->leases().Renew(7, nullptr,
                                [&](const absl::StatusOr<int64_t>& ttl) { patient = ttl; });
  leader.member->leases().Renew(7, cancelled,
                                [&](const absl::StatusOr<int64_t>& ttl) { gone = ttl; });
  for (int i = 0; i < 500; ++i) Step();
  *cancelled = true;
  EXPECT_TRUE(Until([&] { return gone.has_value(); }));
  EXPECT_FALSE(patient.has_value());

  leader.runtime->apply().set_busy(false);
  EXPECT_TRUE(Until([&] { return patient.has_value(); }));
  EXPECT_EQ(patient, absl::StatusOr<int64_t>(0));
}

TEST_F(ClusterTest, AFollowerGoesOnFromTheWalAfterALongSnapshot) {
  for (auto& node : nodes_) {
    node->options.log_bytes_max = 32 << 10;
    node->options.max_wals = 2;
  }
  Start();
  Node& leader = Leader();
  Node& behind = Follower();
  network_.Part({behind.member->id()});
  PutMany(leader, 100);
  network_.while_snapshot_travels = [&] {
    for (int i = 0; i < 100; ++i) Await(BeginPut(leader, "k", std::string(2000, 'v')));
  };
  network_.Part({});
  ExpectEqual();
  EXPECT_EQ(network_.snapshots_sent, 1u);
}

TEST_F(ClusterTest, NoWalIsRetainedForAFollowerThatHasNoRoomForItsSnapshot) {
  for (auto& node : nodes_) node->options.max_wals = 1;
  Start();
  Node& leader = Leader();
  Node& behind = Follower();
  network_.Part({behind.member->id()});
  PutMany(leader, 100);
  behind.disk.SetCapacity(behind.disk.used_bytes() + 1000);
  network_.Part({});
  ASSERT_TRUE(Until([&] { return network_.snapshots_begun > 0; }));
  for (int i = 0; i < 100; ++i) Await(BeginPut(leader, "k", std::string(2000, 'v')));
  PutMany(leader, 100);
  EXPECT_EQ(network_.snapshots_sent, 0u);
  EXPECT_TRUE(
      Until([&] { return leader.disk.List(PathsOf(leader.options).wal_dir)->size() <= 3; }));
  behind.disk.SetCapacity(~uint64_t{0});
}

TEST_F(ClusterTest, FollowersTruncateTheirLogBySizeToo) {
  for (auto& node : nodes_) {
    node->options.snapshot_count = 10000;
    node->options.log_bytes_max = 32 << 10;
  }
  Start();
  for (int i = 0; i < 60; ++i) Await(BeginPut(Leader(), "k", std::string(2000, 'v')));
  for (auto& node : nodes_) EXPECT_GE(node->observer.snapshots.size(), 2u);
}

TEST_F(ClusterTest, AFollowerOverItsQuotaRaisesNoSpace) {
  nodes_[0]->options.quota_bytes = 128 << 10;
  Start();
  if (!nodes_[1]->member->is_leader()) MakeLeader(*nodes_[1]);
  absl::Status status;
  for (int i = 0; i < 40 && status.ok(); ++i)
    status = Await(BeginPut(*nodes_[1], "k", std::string(8000, 'v'))).status;
  EXPECT_EQ(status, NoSpaceError());
  const std::vector<Alarm> alarms = nodes_[1]->member->alarms().List(0);
  ASSERT_EQ(alarms.size(), 1u);
  EXPECT_EQ(alarms[0].member_id, nodes_[0]->member->id());
  ExpectEqual();
}

TEST_F(ClusterTest, PeriodicCompactionSurvivesChangesOfTheLeader) {
  for (auto& node : nodes_) node->options.auto_compaction_period = seconds(10);
  Start();
  PutMany(Leader(), 3);
  // No member leads for a whole period.
  for (size_t turn = 0; turn < 3; ++turn) {
    if (!nodes_[turn]->member->is_leader()) MakeLeader(*nodes_[turn]);
    for (int i = 0; i < 50; ++i) Step(milliseconds(100));
  }
  EXPECT_GT(Leader().member->store().compact_revision(), 0);
}

}  // namespace
}  // namespace member
