// The rule, and what follows from it in a cluster of three with simulated clock, disks and network.
#include "member/fitness.h"

#include <chrono>
#include <vector>

#include "member/cluster_for_test.h"
#include "member/errors.h"

namespace member {
namespace {

TEST(FitnessRuleTest, TheWorstFactDecides) {
  const base::Duration timeout = std::chrono::seconds(1);
  FitnessFacts facts{.slow_syncs = 2, .wal_wait = timeout / 4, .db_wait = timeout};
  EXPECT_EQ(FitnessOf(facts, timeout), Fitness::kFit);
  facts.slow_syncs = 3;
  EXPECT_EQ(FitnessOf(facts, timeout), Fitness::kSlowWal);
  facts.backlogged = true;
  EXPECT_EQ(FitnessOf(facts, timeout), Fitness::kBehind);
  EXPECT_TRUE(MaySendDb(FitnessOf(facts, timeout)));
  facts.verified = false;
  EXPECT_EQ(FitnessOf(facts, timeout), Fitness::kUnverified);
  EXPECT_FALSE(MaySendDb(FitnessOf(facts, timeout)));
  facts.named_by_corrupt_alarm = true;
  EXPECT_EQ(FitnessOf(facts, timeout), Fitness::kCorrupt);
  facts.db_wait = 5 * timeout;
  EXPECT_EQ(FitnessOf(facts, timeout), Fitness::kDbHangs);
  facts.wal_wait = timeout / 2;
  EXPECT_EQ(FitnessOf(facts, timeout), Fitness::kWalHangs);
}

TEST(FitnessRuleTest, FitnessCountsBeforeTheLengthOfTheLog) {
  std::vector<Successor> successors = {{.id = 1, .fitness = Fitness::kUnverified, .match = 9},
                                       {.id = 2, .match = 7},
                                       {.id = 3, .match = 8}};
  EXPECT_EQ(BestSuccessor(successors), 3U);
  EXPECT_EQ(BestSuccessor({}), raft::kNoNode);
}

TEST(FitnessRuleTest, TroubleWithTheWalNeedsAQuorumOfFitterVoters) {
  std::vector<Successor> successors = {{.id = 2}, {.id = 3, .fitness = Fitness::kSilent}};
  EXPECT_TRUE(ShouldHandOver(Fitness::kCorrupt, successors, 3));
  EXPECT_FALSE(ShouldHandOver(Fitness::kWalHangs, successors, 3));
  EXPECT_FALSE(ShouldHandOver(Fitness::kFit, successors, 3));
  successors[1].fitness = Fitness::kSlowWal;
  EXPECT_TRUE(ShouldHandOver(Fitness::kWalHangs, successors, 3));
  EXPECT_FALSE(ShouldHandOver(Fitness::kSlowWal, successors, 3));
}

TEST(FitnessRuleTest, ASlowWalIsNoReasonToHandOver) {
  const std::vector<Successor> successors = {{.id = 2}, {.id = 3}};
  EXPECT_FALSE(ShouldHandOver(Fitness::kSlowWal, successors, 3));
}

class FitnessTest : public ClusterTest {
 protected:
  void RunFor(int seconds) {
    for (int i = 0; i < 50 * seconds; ++i) Step();
  }
  void RestartUnverified(Node& node) {
    node.Kill(nullptr);
    node.options.checks_db_at_start = true;
    ASSERT_OK(node.Start());
  }
};

TEST_F(FitnessTest, AnUnverifiedMemberLetsAVerifiedOneWin) {
  Start();
  for (size_t verified = 0; verified < 6; ++verified) {
    for (auto& node : nodes_) RestartUnverified(*node);
    nodes_[verified % 3]->member->trust().MarkVerified();
    EXPECT_EQ(&Leader(), nodes_[verified % 3].get());
    ExpectEqual();
  }
}

TEST_F(FitnessTest, ALeaderOfLastResortStaysUntilAnotherIsVerified) {
  Start();
  for (auto& node : nodes_) RestartUnverified(*node);
  Node& first = Leader();
  const uint64_t term = first.member->term();
  RunFor(10);
  EXPECT_EQ(first.member->term(), term);

  Node& verified = Follower();
  verified.member->trust().MarkVerified();
  RunFor(2);
  EXPECT_EQ(&Leader(), &verified);
}

TEST_F(FitnessTest, AFitMemberThatCannotWinDoesNotKeepTheOthersFromCampaigning) {
  for (auto& node : nodes_) node->options.pre_vote = false;
  Start();
  Node& behind = Follower();
  behind.Kill(nullptr);
  PutMany(Leader(), 1);
  for (auto& node : nodes_) RestartUnverified(*node);
  behind.member->trust().MarkVerified();
  EXPECT_TRUE(Until([&] { return behind.member->leader() != raft::kNoNode; }));
}

TEST_F(FitnessTest, AnUnverifiedLeaderSendsNoDb) {
  Start();
  Node& behind = Follower();
  const uint64_t behind_id = behind.member->id();
  behind.Kill(nullptr);
  PutMany(Leader(), 100);
  behind.options.confirms_db_copies = true;
  for (auto& node : nodes_) RestartUnverified(*node);
  behind.member->trust().MarkVerified();
  RunFor(20);
  Node& leader = Leader();
  EXPECT_EQ(leader.member->status().fitness, Fitness::kUnverified);
  EXPECT_EQ(network_.snapshots_begun, 0U);
  EXPECT_TRUE(leader.member->trust().IsAwaitedBy(behind_id));

  leader.member->trust().MarkVerified();
  ExpectEqual();
  EXPECT_EQ(behind.member->trust().standing().copy_of, leader.member->id());
  behind.member->trust().Confirm(/*applied_index=*/5);
  EXPECT_FALSE(behind.member->trust().standing().settled());
  behind.member->trust().Confirm(behind.member->applied_index());
  EXPECT_TRUE(behind.member->trust().standing().settled());
}

TEST_F(FitnessTest, ACopyIsMarkedOffTheRaftLoopAndBeforeAnyPowerCutCanLeaveIt) {
  for (auto& node : nodes_) node->options.confirms_db_copies = true;
  Start();
  Node& leader = Leader();
  Node& copy = Follower();
  bool was_cut = true;
  for (uint64_t step = 1; was_cut; ++step) {
    SCOPED_TRACE(step);
    copy.member->trust().Confirm(copy.member->applied_index());
    ASSERT_OK(copy.disk.SyncDirectory("/data/member"));
    network_.Part({copy.member->id()});
    const int64_t revision = PutMany(leader, 5);
    ASSERT_OK(leader.member->backend().ForceCommit());
    copy.runtime->wal().set_busy(true);
    ASSERT_OK(network_.SendSnapshot(*leader.member, *copy.member));
    Step();
    ASSERT_FALSE(base::Exists(copy.disk, "/data/member/db-copy-of"));

    copy.runtime->wal().set_busy(false);
    copy.disk.FailAt(step, absl::InternalError("power cut"));
    copy.doomed = true;
    const auto has_copy = [&] { return copy.member->store().current_revision() >= revision; };
    ASSERT_TRUE(Until([&] { return copy.member == nullptr || has_copy(); }));
    was_cut = copy.member == nullptr;
    copy.Kill(&random_);
    ASSERT_OK(copy.Start());
    EXPECT_TRUE(was_cut || has_copy());
    EXPECT_TRUE(!has_copy() || copy.member->trust().standing().copy_of == leader.member->id());
    network_.Part({});
    ExpectEqual();
  }
}

TEST_F(FitnessTest, AnIdleMemberStaysFit) {
  Start();
  RunFor(1);
  MakeLeader(Follower());  // its first entry writes nothing to the db
  RunFor(10);
  for (auto& node : nodes_) EXPECT_EQ(node->member->status().fitness, Fitness::kFit);
}

TEST_F(FitnessTest, ALeaderThatAnAlarmNamesHandsOver) {
  Start();
  Node& named = Leader();
  pb::AlarmRequest alarm;
  alarm.set_action(pb::AlarmRequest::ACTIVATE);
  alarm.set_memberid(named.member->id());
  alarm.set_alarm(pb::CORRUPT);
  ASSERT_OK(Do(named, RequestKind::kAlarm, alarm).status);
  RunFor(2);
  EXPECT_NE(&Leader(), &named);
}

TEST_F(FitnessTest, ALeaderWhoseDbCommitsNothingHandsOver) {
  Start();
  Node& stuck = Leader();
  stuck.db_stalls = true;
  Put(stuck, "k");
  RunFor(4);
  EXPECT_EQ(&Leader(), &stuck);
  RunFor(3);
  EXPECT_NE(&Leader(), &stuck);
}

TEST_F(FitnessTest, ABackloggedLeaderHandsOver) {
  for (auto& node : nodes_) node->options.log_bytes_max = 32 << 10;
  Start();
  Node& stuck = Leader();
  Node& follower = Follower();
  stuck.runtime->apply().set_busy(true);
  for (int i = 0; i < 9; ++i)
    EXPECT_OK(Await(BeginPut(follower, "k", std::string(3700, 'v'))).status);
  RunFor(4);
  EXPECT_NE(&Leader(), &stuck);
  Put(follower, "afterwards");
}

TEST_F(FitnessTest, AFormerLeaderDropsAProposalThatHasFailed) {
  Start();
  Node& old = Leader();
  Node& follower = Follower();
  // The proposal is read only after the news of the next leader, as from another connection.
  old.stopped = true;
  network_.Part({old.member->id()});
  ASSERT_TRUE(Until([&] { return follower.member->term() > old.member->term(); }));
  Leader();
  old.stopped = false;
  network_.Part({});
  ExpectEqual();

  raft::Message stale{
      .type = raft::MessageType::kProp, .to = old.member->id(), .from = follower.member->id()};
  stale.entries.push_back(
      {.data = raft::Buffer::Copy(EncodeRequest(RequestKind::kPut, PutOf("stale"), /*id=*/7))});
  network_.host(*old.member).OnMessage(std::move(stale));
  RunFor(3);
  EXPECT_EQ(Count(follower, "stale"), 0);
}

}  // namespace
}  // namespace member
