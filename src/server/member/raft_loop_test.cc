// The raft loop waits for nothing. Three members with simulated clock, disks and
// network.
#include <algorithm>
#include <chrono>
#include <optional>
#include <string>

#include "member/cluster_for_test.h"
#include "member/errors.h"

namespace member {
namespace {

class RaftLoopTest : public ClusterTest {
 protected:
  static void StallApply(Node& node, bool stalled) { node.runtime->apply().set_busy(stalled); }
  void RunFor(int seconds) {
    for (int i = 0; i < 50 * seconds; ++i) Step();
  }
  Node& OtherThan(const Node& a, const Node& b) {
    const auto is_other = [&](const auto& node) { return node.get() != &a && node.get() != &b; };
    return **std::find_if(nodes_.begin(), nodes_.end(), is_other);
  }
  static Result AddLearner(Node& via) {
    Result added;
    via.member->AddMember({Node::Url(9)}, /*learner=*/true, Into(&added));
    return added;
  }
};

TEST_F(RaftLoopTest, AMembershipChangeBehindSlowEntriesDelaysNoHeartbeat) {
  Start();
  Node& leader = Leader();
  Node& follower = Follower();
  const uint64_t term = leader.member->term();
  StallApply(leader, true);
  const Result added = AddLearner(leader);
  RunFor(1);
  Result updated;
  leader.member->UpdateMember(follower.member->id(), {Node::Url(8)}, Into(&updated));
  RunFor(3);

  Put(follower, "meanwhile");
  EXPECT_EQ(follower.member->term(), term);
  EXPECT_EQ(follower.member->membership()->members.size(), 4u);
  // Raft allows one change at a time, so the second is held and not lost.
  EXPECT_THAT(follower.member->membership()->Find(follower.member->id())->peer_urls,
              testing::Not(testing::Contains(Node::Url(8))));
  StallApply(leader, false);
  EXPECT_OK(Await(added).status);
  EXPECT_OK(Await(updated).status);
}

TEST_F(RaftLoopTest, ChangesThatArriveTogetherAreAllApplied) {
  Start();
  std::vector<Result> updated(6);
  for (size_t i = 0; i < updated.size(); ++i) {
    Node& via = *nodes_[i % 3];
    via.member->UpdateMember(via.member->id(), {Node::Url(10 + static_cast<int>(i))},
                             Into(&updated[i]));
  }
  for (const Result& result : updated) EXPECT_OK(Await(result).status);
}

TEST_F(RaftLoopTest, AChangeThatHasWaitedIsCheckedAgainstTheNewMembers) {
  Start();
  RunFor(6);
  // Each is safe alone. After two, a further voter that has not started would cost the quorum.
  std::vector<Result> added(4);
  for (int i = 0; i < 4; ++i) {
    Node& via = i < 2 ? Leader() : Follower();
    via.member->AddMember({Node::Url(10 + i)}, /*learner=*/false, Into(&added[i]));
  }
  EXPECT_OK(Await(added[0]).status);
  EXPECT_OK(Await(added[2]).status);  // forwarded ones go first
  EXPECT_EQ(Await(added[1]).status, NotEnoughStartedError());
  EXPECT_EQ(Await(added[3]).status, TimeoutError());
  EXPECT_EQ(Leader().member->membership()->Voters().size(), 5u);
}

TEST_F(RaftLoopTest, ALeaderAppendsLittleWhileItsFollowersTakeNothing) {
  for (auto& node : nodes_) node->options.log_bytes_max = 32 << 10;
  Start();
  Node& leader = Leader();
  for (auto& node : nodes_) StallApply(*node, node.get() != &leader);
  const uint64_t used = leader.disk.used_bytes();
  for (int i = 0; i < 500; ++i) {
    BeginPut(leader, "k", std::string(4000, 'v'));
    Step();
  }
  EXPECT_TRUE(leader.member->is_leader());
  EXPECT_LT(leader.disk.used_bytes(), used + 1'000'000);

  for (auto& node : nodes_) StallApply(*node, false);
  RunFor(10);
  Put(leader, "afterwards");
  ExpectEqual();
}

TEST_F(RaftLoopTest, AChangeIsNotRefusedFromAnOutdatedListOfMembers) {
  Start();
  Node& follower = Follower();
  StallApply(follower, true);
  Result added;
  const uint64_t id = Leader().member->AddMember({Node::Url(9)}, /*learner=*/true, Into(&added));
  ASSERT_OK(Await(added).status);

  Result removed;
  follower.member->RemoveMember(id, Into(&removed));
  RunFor(1);
  StallApply(follower, false);
  EXPECT_OK(Await(removed).status);
  follower.member->RemoveMember(id, Into(&removed));
  EXPECT_EQ(Await(removed).status, MemberNotFoundError());
}

TEST_F(RaftLoopTest, AMemberIsReadyAsSoonAsItHasAppliedItsBacklog) {
  for (auto& node : nodes_) node->options.snapshot_count = 100'000;
  Start();
  Node& follower = Follower();
  Node& leader = Leader();
  follower.Kill(nullptr);
  for (int batch = 0; batch < 6; ++batch) {
    for (int i = 0; i < 850; ++i) BeginPut(leader, "k");
    Put(leader, "k");
  }
  ASSERT_OK(follower.Start());
  StallApply(follower, true);
  ASSERT_TRUE(Until([&] { return follower.member->committed_index() > 5100; }));
  // With more than 5,000 entries to apply, it takes no proposal, not even its own.
  RunFor(8);
  StallApply(follower, false);
  RunFor(1);
  EXPECT_TRUE(follower.member->ready());
}

TEST_F(RaftLoopTest, AMemberIsReadySoonAfterASnapshotThatContainsItsOwnEntry) {
  Start();
  Node& follower = Follower();
  Node& leader = Leader();
  follower.Kill(nullptr);
  PutMany(leader, 100);
  ASSERT_OK(follower.Start());
  // The first snapshot fails, and the member publishes itself before the second.
  follower.disk.SetCapacity(follower.disk.used_bytes() + 8192);
  ASSERT_TRUE(Until([this] { return network_.snapshots_begun == 1; }));
  follower.disk.SetCapacity(UINT64_MAX);
  ASSERT_TRUE(Until([this] { return network_.snapshots_sent == 1; }));
  RunFor(1);
  EXPECT_TRUE(follower.member->ready());
}

TEST_F(RaftLoopTest, NobodyCampaignsWithAnOutdatedConfiguration) {
  Start();
  Node& leader = Leader();
  Node& first = Follower();
  Node& second = OtherThan(leader, first);
  const uint64_t term = leader.member->term();
  StallApply(first, true);
  StallApply(second, true);
  ASSERT_OK(Await(AddLearner(leader)).status);
  RunFor(1);
  leader.Kill(nullptr);
  RunFor(5);
  EXPECT_EQ(first.member->term(), term);
  EXPECT_EQ(second.member->term(), term);

  StallApply(second, false);
  EXPECT_EQ(&Leader(), &second);
}

TEST_F(RaftLoopTest, ATransferWaitsForTheSuccessorToApplyAChange) {
  Start();
  Node& leader = Leader();
  Node& successor = Follower();
  StallApply(successor, true);
  ASSERT_OK(Await(AddLearner(leader)).status);
  std::optional<absl::Status> moved;
  leader.member->MoveLeader(successor.member->id(), [&](const absl::Status& s) { moved = s; });
  for (int i = 0; i < 15; ++i) Step();
  StallApply(successor, false);
  ASSERT_TRUE(Until([&] { return moved.has_value(); }));
  EXPECT_OK(*moved);
}

TEST_F(RaftLoopTest, AFollowerReplicatesWhileItInstallsASnapshot) {
  Start();
  Node& leader = Leader();
  Node& behind = Follower();
  network_.Part({behind.member->id()});
  PutMany(leader, 100);
  StallApply(behind, true);
  network_.Part({OtherThan(leader, behind).member->id()});
  Put(leader, "needs the follower");
  EXPECT_EQ(network_.snapshots_sent, 1u);
  EXPECT_EQ(Count(behind, "k"), 0);

  behind.Kill(&random_);  // before the received db is in place
  network_.Part({});
  Start();
  ExpectEqual();
}

TEST_F(RaftLoopTest, OnlyShortEntriesAreAppliedOnTheRaftLoop) {
  Start();
  Node& leader = Leader();
  pb::TxnRequest txn;
  txn.add_success()->mutable_request_put()->set_key("with a range");
  pb::RangeRequest* const range = txn.add_success()->mutable_request_range();
  range->set_key("a");
  range->set_range_end("z");

  leader.stopped = true;
  const auto run_raft_only = [&] {
    for (int i = 0; i < 10; ++i) {
      leader.runtime->raft().RunBatch();
      leader.runtime->wal().RunBatch();
      Step();
    }
  };
  const Result put = BeginPut(leader, "k");
  run_raft_only();
  EXPECT_TRUE(put->has_value());
  Result result;
  leader.member->Propose(RequestKind::kTxn, txn.SerializeAsString(), Into(&result));
  run_raft_only();
  EXPECT_FALSE(result->has_value());
  leader.runtime->apply().RunBatch();
  EXPECT_TRUE(result->has_value());
}

TEST_F(RaftLoopTest, AFollowerDoesNotHoldItsOwnStallAgainstTheLeader) {
  Start();
  Node& follower = Follower();
  const uint64_t leader = follower.member->leader();
  for (int i = 0; i < 20; ++i) {
    follower.stopped = true;
    RunFor(2);
    follower.stopped = false;
    Step();
    ASSERT_EQ(follower.member->leader(), leader);
    // So that it draws a new election timeout.
    MakeLeader(follower);
    MakeLeader(**std::find_if(nodes_.begin(), nodes_.end(),
                              [leader](const auto& node) { return node->member->id() == leader; }));
  }
}

TEST_F(RaftLoopTest, ASnapshotThatDoesNotFitIsNotSentAgainAtOnce) {
  Start();
  Node& leader = Leader();
  Node& full = Follower();
  network_.Part({full.member->id()});
  PutMany(leader, 100);
  full.disk.SetCapacity(full.disk.used_bytes() + 8192);
  network_.Part({});
  RunFor(40);
  EXPECT_EQ(network_.snapshots_begun, 37u);  // a second and a heartbeat apart
  EXPECT_EQ(network_.snapshots_sent, 0u);

  full.disk.SetCapacity(UINT64_MAX);
  ExpectEqual();
}

class FirstElection : private TestCluster {
 public:
  explicit FirstElection(bool advance) : TestCluster(/*seed=*/1) {
    for (auto& node : nodes_) node->options.initial_election_tick_advance = advance;
  }
  base::Duration Time(size_t started) {
    const base::Duration begun = clock_.now;
    for (size_t i = 0; i < started; ++i) EXPECT_OK(nodes_[i]->Start());
    EXPECT_TRUE(Until([this] { return nodes_[0]->member->term() > 1; }));
    return clock_.now - begun;
  }
};

TEST(FirstElectionTest, TickAdvanceSkipsAllButTwoTicksOfTheTimeout) {
  for (const size_t started : {3U, 2U}) {
    EXPECT_EQ(FirstElection(false).Time(started) - FirstElection(true).Time(started),
              std::chrono::milliseconds(800));
  }
}

}  // namespace
}  // namespace member
