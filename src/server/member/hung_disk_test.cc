// Three members with simulated clock, disks and network, one of whose disks does not respond.
#include <algorithm>
#include <chrono>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "member/cluster_for_test.h"
#include "member/errors.h"
#include "member/wal_witness.h"

namespace member {
namespace {

class HungDiskTest : public ClusterTest {
 protected:
  static void HangWal(Node& node, bool hangs) { node.runtime->wal().set_busy(hangs); }
  void RunFor(int seconds) {
    for (int i = 0; i < 50 * seconds; ++i) Step();
  }
};

TEST_F(HungDiskTest, AStuckMemberKeepsItsClientsUntilALeaderGoesOnWithoutIt) {
  Start();
  Node& leader = Leader();
  const MemberStatus& last = nodes_[2]->member->status();
  for (auto& node : nodes_) HangWal(*node, true);
  BeginPut(leader, "k");
  RunFor(14);
  for (auto& node : nodes_) EXPECT_TRUE(node->member->status().waits_out_stall);

  HangWal(*nodes_[0], false);
  HangWal(*nodes_[1], false);
  EXPECT_TRUE(Until([&] { return last.stuck_on_disk && !last.waits_out_stall; }));
  HangWal(*nodes_[2], false);
}

TEST_F(HungDiskTest, CallsThroughAStuckFollowerEndByTheRequestTimeout) {
  Start();
  Node& follower = Follower();
  const uint64_t term = follower.member->term();
  HangWal(follower, true);
  Put(Leader(), "before it is stuck");
  ASSERT_TRUE(Until([&] { return follower.member->status().stuck_on_disk.load(); }));
  Put(Leader(), "k");
  const Result put = BeginPut(follower, "through it");
  const Result read = BeginRead(follower);
  RunFor(8);
  ASSERT_TRUE(put->has_value() && read->has_value());
  EXPECT_EQ(Await(put).status, TimeoutError());
  EXPECT_EQ(Await(read).status, TimeoutError());
  EXPECT_EQ(Count(follower, "k"), 0);
  EXPECT_EQ(follower.member->term(), term);

  HangWal(follower, false);
  ExpectEqual();
  EXPECT_EQ(Count(follower, "through it"), 0);
}

TEST_F(HungDiskTest, NothingIsAcknowledgedWithoutAQuorumOfDisks) {
  Start();
  Node& leader = Leader();
  HangWal(leader, true);
  HangWal(Follower(), true);
  const uint64_t committed = leader.member->committed_index();
  EXPECT_EQ(Await(BeginPut(leader, "k")).status, TimeoutError());
  EXPECT_EQ(Await(BeginPut(leader, "behind it")).status, TimeoutError());
  for (auto& node : nodes_) EXPECT_EQ(node->member->committed_index(), committed);

  for (auto& node : nodes_) HangWal(*node, false);
  RunFor(1);
  EXPECT_EQ(Count(leader, "behind it"), 0);
}

TEST_F(HungDiskTest, AQuorumThatNeedsAHungWalConfirmsNoRead) {
  Start();
  for (const bool leader_hangs : {false, true}) {
    SCOPED_TRACE(leader_hangs);
    Node& hung = leader_hangs ? Leader() : Follower();
    Node& healthy = leader_hangs ? Follower() : Leader();
    for (auto& node : nodes_) {
      if (node.get() != &hung && node.get() != &healthy) network_.Part({node->member->id()});
    }
    HangWal(hung, true);
    for (int second = 0; second < 12; ++second) {
      BeginPut(healthy, "k");
      RunFor(1);
    }
    EXPECT_EQ(healthy.member->leader(), raft::kNoNode);
    EXPECT_FALSE(Await(BeginRead(healthy)).status.ok());

    HangWal(hung, false);
    network_.Part({});
    RunFor(5);
    Put(healthy, "afterwards");
    ExpectEqual();
  }
}

TEST_F(HungDiskTest, ALeaderHandsOverAndNoWriteOfTheOthersFails) {
  Start();
  Node& hung = Leader();
  Node& follower = Follower();
  HangWal(hung, true);
  Put(follower, "k");
  const Result read = BeginRead(hung);
  for (const base::Duration end = clock_.now + std::chrono::seconds(2); clock_.now < end;)
    Put(follower, "k");
  EXPECT_NE(&Leader(), &hung);
  EXPECT_LE(hung.member->backend().durable_index(), hung.member->status().synced_index);
  EXPECT_OK(Await(read).status);

  hung.Kill(&random_);
  Start();
  ExpectEqual();
}

TEST_F(HungDiskTest, ACandidateAsksForVotesOnlyWhenItsTermIsDurable) {
  Start();
  Node& leader = Leader();
  Node& hung = Follower();
  const uint64_t term = leader.member->term();
  HangWal(hung, true);
  leader.member->MoveLeader(hung.member->id(), [](const absl::Status&) {});
  RunFor(10);
  EXPECT_EQ(hung.member->term(), term + 1);
  EXPECT_EQ(leader.member->term(), term);
  Put(leader, "k");
}

TEST_F(HungDiskTest, ALeaderHandsOverThoughTheThirdMemberNeedsASnapshot) {
  Start();
  Node& hung = Leader();
  Node& behind = Follower();
  network_.Part({behind.member->id()});
  PutMany(hung, 100);
  HangWal(hung, true);
  BeginPut(hung, "hangs");
  RunFor(1);
  network_.host(*hung.member).OnUnreachable(behind.member->id());
  network_.Part({});
  RunFor(5);
  ASSERT_NE(&Leader(), &hung);
  Put(Leader(), "afterwards");
}

TEST_F(HungDiskTest, ARenewalDoesNotWaitForAFormerLeader) {
  Start();
  Node& hung = Leader();
  Grant(hung, 7, 60);
  HangWal(hung, true);
  hung.runtime->apply().set_busy(true);
  Put(Follower(), "committed, but not applied by the leader");
  const auto ttl = std::make_shared<std::optional<absl::StatusOr<int64_t>>>();
  hung.member->leases().RenewHere(7, [ttl](const absl::StatusOr<int64_t>& got) { *ttl = got; });
  ASSERT_TRUE(Until([&] { return !hung.member->is_leader(); }));
  ASSERT_TRUE(ttl->has_value());
  EXPECT_EQ((*ttl)->status(), LeaderChangedError());
}

TEST_F(HungDiskTest, ALeaderIsElectedThoughEachSyncOutlastsTheElectionTimeout) {
  constexpr int kStepsOfASync = 200;  // 4 s
  StartAll();
  std::map<Node*, int> waited;
  for (auto& node : nodes_) HangWal(*node, true);
  const auto all_follow = [&] {
    for (auto& node : nodes_) {
      ManualExecutor& wal = node->runtime->wal();
      if (wal.due() == base::Duration::max() || ++waited[node.get()] < kStepsOfASync) continue;
      waited[node.get()] = 0;
      wal.RunBatch();
    }
    return std::ranges::all_of(nodes_,
                               [](const auto& node) { return node->member->leader() != 0; });
  };
  EXPECT_TRUE(Until(all_follow));
}

TEST_F(HungDiskTest, AFollowerIsNotFilledWithSnapshots) {
  Start();
  Node& hung = Follower();
  HangWal(hung, true);
  PutMany(Leader(), 1);
  RunFor(1);
  network_.Part({hung.member->id()});
  PutMany(Leader(), 40);
  ASSERT_FALSE(hung.member->status().stuck_on_disk);  // then it would not ask for one
  network_.host(*Leader().member).OnUnreachable(hung.member->id());
  network_.Part({});
  RunFor(10);
  EXPECT_GT(network_.snapshots_begun, 0U);
  EXPECT_EQ(network_.snapshots_sent, 0U);

  HangWal(hung, false);
  ExpectEqual();
}

TEST_F(HungDiskTest, ASnapFileThatHangsDelaysNoWrite) {
  Start();
  Node& hung = Leader();
  hung.runtime->housekeeping().set_busy(true);
  PutMany(hung, 40);
  EXPECT_THAT(hung.observer.snapshots, testing::IsEmpty());
  RunFor(7);
  EXPECT_NE(&Leader(), &hung);

  hung.runtime->housekeeping().set_busy(false);
  EXPECT_TRUE(Until([&] { return !hung.observer.snapshots.empty(); }));
}

TEST_F(HungDiskTest, ALogThatCannotBeTruncatedStopsGrowing) {
  constexpr uint64_t kLogBytes = 16 << 10;
  const std::string value(4 << 10, 'v');
  for (auto& node : nodes_) node->options.log_bytes_max = kLogBytes;
  Start();
  Node& follower = Follower();
  Node& leader = Leader();
  for (auto& node : nodes_) node->runtime->housekeeping().set_busy(node.get() != &leader);
  uint64_t written = 0;
  while (written < 10 * kLogBytes && Await(BeginPut(leader, "k", value)).status.ok())
    written += value.size();
  EXPECT_LE(written, 5 * kLogBytes);

  for (auto& node : nodes_) node->runtime->housekeeping().set_busy(false);
  Put(follower, "afterwards");
  ExpectEqual();
}

TEST(LoneMemberTest, ALogThatCannotBeTruncatedTakesNoProposals) {
  TestMember t;
  t.options.log_bytes_max = 16 << 10;
  ASSERT_OK(t.StartReady());
  t.runtime->housekeeping().set_busy(true);
  int puts = 0;
  while (puts < 40 && t.Put("k", std::string(4 << 10, 'v')).status.ok()) ++puts;
  EXPECT_LE(puts, 17);
  EXPECT_EQ(t.member->status().fitness, Fitness::kDbHangs);
  t.runtime->housekeeping().set_busy(false);
  EXPECT_OK(t.Put("afterwards", "v").status);
}

TEST(LoneMemberTest, WhileApplyingWaitsForTheDbEachCallHasEndedOrCanTimeOut) {
  TestMember t;
  t.options.pending_bytes_max = 64 << 10;
  ASSERT_OK(t.StartReady());
  pb::PutRequest put;
  put.set_key("k");
  put.set_value(std::string(40 << 10, 'v'));
  std::vector<std::shared_ptr<std::optional<ApplyResult>>> results(6);
  for (auto& result : results) result = t.Propose(RequestKind::kPut, put.SerializeAsString());

  int waits = 0;
  t.observer.on_commit = [&] {
    if (!t.runtime->apply().running()) return;
    ++waits;
    const auto open = std::ranges::count_if(results, [](const auto& r) { return !r->has_value(); });
    EXPECT_EQ(t.member->pending_proposals(), static_cast<size_t>(open));
  };
  EXPECT_OK(t.Until([&] { return results.back()->has_value(); }));
  t.observer.on_commit = nullptr;
  EXPECT_GT(waits, 0);
}

TEST(LoneMemberTest, ItIsStuckOnceAWriteHasOutlastedTheRequestTimeout) {
  TestMember t;
  ASSERT_OK(t.StartReady());
  t.runtime->wal().set_busy(true);
  const base::Duration begun = t.clock.now;
  t.Propose(RequestKind::kDeleteRange, "\x0a\x01k");
  ASSERT_OK(t.Until([&] { return t.member->status().stuck_on_disk.load(); }));
  EXPECT_GT(t.clock.now - begun, t.options.request_timeout());
  t.runtime->wal().set_busy(false);
  EXPECT_OK(t.Until([&] { return !t.member->status().stuck_on_disk; }));
}

TEST_F(HungDiskTest, ACompactionEndsByTheRequestTimeoutWhileTheDbHangs) {
  Start();
  Node& hung = Follower();
  pb::CompactionRequest compaction;
  compaction.set_revision(PutMany(hung, 3));
  hung.db_stalls = true;
  EXPECT_EQ(Do(hung, RequestKind::kCompaction, compaction).status, TimeoutError());
  hung.db_stalls = false;
  ExpectEqual();
}

TEST_F(HungDiskTest, APhysicalCompactionEndsByTheRequestTimeoutWhileTheWalHangs) {
  Start();
  Node& hung = Follower();
  pb::CompactionRequest compaction;
  compaction.set_revision(PutMany(hung, 3));
  compaction.set_physical(true);
  HangWal(hung, true);
  Put(Leader(), "k");
  EXPECT_EQ(Do(hung, RequestKind::kCompaction, compaction).status, TimeoutError());
  EXPECT_EQ(hung.member->store().compact_revision(), compaction.revision());
  HangWal(hung, false);
  ExpectEqual();
}

TEST(LoneMemberTest, LongRequestsAreNotAppliedOnTheRaftLoop) {
  TestMember t;
  ASSERT_OK(t.StartReady());
  pb::DeleteRangeRequest request;
  request.set_key("a");
  request.set_range_end("z");
  const auto result = t.Propose(RequestKind::kDeleteRange, request.SerializeAsString());
  for (int i = 0; i < 5; ++i) {
    t.runtime->raft().RunBatch();
    t.runtime->wal().RunBatch();
  }
  EXPECT_FALSE(result->has_value());
  t.runtime->apply().RunBatch();
  EXPECT_TRUE(result->has_value());
}

// A member whose WAL does not respond applies what the other two have synced.
class ApplyAheadTest : public HungDiskTest {
 protected:
  // Returns a follower that has responded to a put of "ahead", which its WAL lacks.
  Node& GetAhead() {
    Start();
    Node& hung = Follower();
    RunFor(2);
    HangWal(hung, true);
    Put(hung, "ahead");
    EXPECT_GT(hung.member->applied_index(), hung.member->status().synced_index);
    return hung;
  }
};

TEST_F(ApplyAheadTest, AFollowerServesWritesAndReadsAndItsFilesWait) {
  Node& hung = GetAhead();
  const uint64_t synced = hung.member->status().synced_index;
  for (int i = 0; i < 40; ++i) BeginPut(hung, "k");  // a raft snapshot is due
  Put(Leader(), "other");
  EXPECT_OK(Await(BeginRead(hung)).status);
  EXPECT_EQ(Count(hung, "other"), 1);
  RunFor(3);
  EXPECT_LE(hung.member->backend().durable_index(), synced);
  EXPECT_THAT(hung.observer.snapshots, testing::IsEmpty());

  HangWal(hung, false);
  EXPECT_TRUE(Until([&] { return !hung.observer.snapshots.empty(); }));
  ExpectEqual();
}

TEST_F(ApplyAheadTest, APowerCutOfAllLosesNothing) {
  Node& hung = GetAhead();
  RunFor(3);
  for (auto& node : nodes_) node->Kill(&random_);
  Start();
  EXPECT_EQ(Count(hung, "ahead"), 1);
}

TEST_F(ApplyAheadTest, AStopWritesTheWalAndThenTheDb) {
  Node& hung = GetAhead();
  const uint64_t applied = hung.member->applied_index();
  ASSERT_OK(hung.member->Stop());
  hung.Kill(&random_);
  ASSERT_OK(hung.Start());
  EXPECT_EQ(hung.member->backend().durable_index(), applied);
}

TEST_F(ApplyAheadTest, ALeaderGoesOnServingAfterItHasHandedOver) {
  Start();
  Node& hung = Leader();
  HangWal(hung, true);
  for (const base::Duration end = clock_.now + std::chrono::seconds(4); clock_.now < end;) {
    const base::Duration begun = clock_.now;
    Put(hung, "k");
    EXPECT_LT(clock_.now - begun, hung.options.election_timeout() / 2);
  }
  EXPECT_NE(&Leader(), &hung);
}

TEST_F(ApplyAheadTest, AFollowerIsSentThousandsOfAppendsWithoutAcknowledgingOne) {
  Node& hung = GetAhead();
  Node& leader = Leader();
  for (int i = 0; i < 2000; ++i) {
    BeginPut(leader, "k");
    Step(std::chrono::microseconds(100));
  }
  Put(hung, "last");
}

TEST_F(ApplyAheadTest, AMembershipChangeWaitsForTheWal) {
  Node& hung = GetAhead();
  Result added;
  Leader().member->AddMember({Node::Url(9)}, /*learner=*/true, Into(&added));
  ASSERT_OK(Await(added).status);
  RunFor(1);
  EXPECT_EQ(hung.member->membership()->members.size(), 3U);
  HangWal(hung, false);
  EXPECT_TRUE(Until([&] { return hung.member->membership()->members.size() == 4; }));
}

TEST_F(ApplyAheadTest, ARecordThatTheWalLacksIsNotTakenForDamage) {
  Node& hung = GetAhead();
  const auto find = [&] {
    return FindChangedRecord(hung.disk, PathsOf(hung.options).wal_dir, hung.member->backend());
  };
  EXPECT_TRUE(absl::IsUnavailable(find().status()));
  HangWal(hung, false);
  RunFor(1);
  ASSERT_OK_AND_ASSIGN(const std::optional<ChangedRecord> changed, find());
  EXPECT_FALSE(changed.has_value());
}

TEST_F(ApplyAheadTest, WhatWaitsForTheWalIsBounded) {
  constexpr uint64_t kLogBytes = 16 << 10;
  for (auto& node : nodes_) node->options.log_bytes_max = kLogBytes;
  Node& hung = GetAhead();
  for (int i = 0; i < 40; ++i)
    ASSERT_OK(Await(BeginPut(Leader(), "k", std::string(4 << 10, 'v'))).status);
  EXPECT_LT(hung.member->backend().sizes().pending_bytes, 2 * kLogBytes);
  HangWal(hung, false);
  ExpectEqual();
}

}  // namespace
}  // namespace member
