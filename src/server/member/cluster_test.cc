// What users of clusters ran into (tests/user-reports.md), each on three members whose clock, disks
// and network are simulated.
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "member/cluster_for_test.h"
#include "mvcc/fixture_for_test.h"
#include "mvcc/watch_hub.h"

namespace member {
namespace {

using base::StatusIs;
using std::chrono::milliseconds;
using std::chrono::seconds;

std::vector<int64_t> FromTo(int64_t first, int64_t last) {
  std::vector<int64_t> all;
  for (int64_t i = first; i <= last; ++i) all.push_back(i);
  return all;
}

TEST_F(ClusterTest, AV2RequestOfEtcd35HasNoEffect) {
  Start();
  const int64_t revision = Put(Leader(), "k");
  Result result;
  Leader().member->Propose(RequestKind::kLegacyV2, "PUT", Into(&result));
  EXPECT_OK(Await(result).status);
  EXPECT_EQ(Put(Follower(), "k"), revision + 1);
  ExpectEqual();
}

TEST_F(ClusterTest, R08_ATransactionThatReadsWhatIsCompactedFailsOnAllMembers) {
  Start();
  const int64_t revision = PutMany(*nodes_[0], 5);
  Compact(*nodes_[0], revision);
  for (auto& node : nodes_) {
    pb::TxnRequest txn;
    txn.add_success()->mutable_request_put()->set_key("with");
    pb::RangeRequest* const range = txn.add_success()->mutable_request_range();
    range->set_key("k");
    range->set_revision(revision - 1);
    EXPECT_EQ(Do(*node, RequestKind::kTxn, txn).status, mvcc::CompactedError());
    ExpectEqual();
    for (auto& reader : nodes_) EXPECT_EQ(Count(*reader, "with"), 0);
  }
}

TEST_F(ClusterTest, R12_ASecondSnapshotMayFollowTheFirstAtOnce) {
  Start();
  Node& leader = Leader();
  Node& follower = Follower();
  for (const bool between : {false, true}) {
    // As a process that stands still, whose connections go on taking what comes.
    follower.stopped = true;
    network_.Hold(follower.member->id(), true);
    PutMany(leader, 40);
    ASSERT_OK(network_.SendSnapshot(*leader.member, *follower.member));
    if (between) follower.runtime->RunOnce();
    PutMany(leader, 40);
    ASSERT_OK(network_.SendSnapshot(*leader.member, *follower.member));
    ASSERT_OK(network_.SendSnapshot(*leader.member, *follower.member));  // the same again
    const uint64_t sent = leader.member->applied_index();
    follower.runtime->RunOnce();
    EXPECT_GE(follower.member->applied_index(), sent);
    network_.Hold(follower.member->id(), false);
    follower.stopped = false;
    ExpectEqual();
  }
  // What was received is enough to start from.
  follower.Kill(&random_);
  Start();
  ExpectEqual();
}

TEST_F(ClusterTest, R22_AWatchFromAFutureRevisionGetsNothingOlder) {
  Start();
  Node& leader = Leader();
  Node& behind = Follower();
  for (const int missed : {20, 100}) {  // caught up by the log, and by a snapshot
    const uint64_t snapshots = network_.snapshots_sent;
    network_.Part({behind.member->id()});
    const int64_t start = behind.member->store().current_revision() + missed / 2;
    mvcc::WatcherGroup group(behind.member->watch_hub(), [] {});
    mvcc::RevisionSink sink;
    const auto added = group.Add({.key = "k", .start_revision = start}, &sink, 0, nullptr);
    const int64_t last = PutMany(leader, missed);
    network_.Part({});
    ASSERT_TRUE(Until([&] {
      while (group.Drain()) {
      }
      return behind.member->store().current_revision() == last;
    }));
    while (group.Drain()) {
    }
    EXPECT_EQ(sink.revisions, FromTo(start, last));
    EXPECT_EQ(network_.snapshots_sent > snapshots, missed == 100);
    group.Remove(added.watcher);
  }
}

TEST_F(ClusterTest, R23_AWatchGoesOnWhereItWasAfterItsMemberGotASnapshot) {
  Start();
  Node& leader = Leader();
  Node& behind = Follower();
  for (const bool compacted : {false, true}) {
    mvcc::WatcherGroup group(behind.member->watch_hub(), [] {});
    mvcc::RevisionSink sink;
    const auto added = group.Add({.key = "k"}, &sink, 0, nullptr);
    const int64_t first = added.current_revision + 1;
    PutMany(leader, 5);
    ASSERT_TRUE(Until([this] { return Applied(); }));
    group.Drain();
    EXPECT_EQ(sink.revisions, FromTo(first, first + 4));
    // After a snapshot was sent the log is kept for a while.
    for (int i = 0; i < 310; ++i) Step(milliseconds(100));
    network_.Part({behind.member->id()});
    PutMany(leader, 100);
    if (compacted) Compact(leader, first + 50);
    const uint64_t snapshots = network_.snapshots_sent;
    network_.Part({});
    ASSERT_TRUE(Until([this] { return Applied(); }));
    EXPECT_GT(network_.snapshots_sent, snapshots);
    const int64_t last = PutMany(leader, 5);
    ASSERT_TRUE(Until([this] { return Applied(); }));
    while (group.Drain()) {
    }
    if (compacted) {
      EXPECT_EQ(sink.revisions, FromTo(first, first + 4));
      EXPECT_EQ(sink.compacted, first + 50);
    } else {
      EXPECT_EQ(sink.revisions, FromTo(first, last));
      group.Remove(added.watcher);
    }
  }
}

TEST_F(ClusterTest, R31_ALeaderThatStoodStillRevokesNothing) {
  Start();
  Node& old = Leader();
  Grant(old, 7, 5);
  Put(old, "leased", 7);
  old.stopped = true;
  network_.Hold(old.member->id(), true);
  Node& now = Leader();
  ASSERT_NE(&now, &old);
  ASSERT_TRUE(Until([&] { return now.member->lessor().is_primary(); }));
  for (int i = 0; i < 100; ++i) {
    Step(milliseconds(100));
    EXPECT_EQ(now.member->lessor().Renew(7).outcome, lease::Lessor::RenewOutcome::kRenewed);
  }
  // It goes on where it was: the lease has long ended by its own clock. That it was replaced, it
  // hears before it has proposed the revocation.
  EXPECT_TRUE(old.member->is_leader());
  old.runtime->RunOnce();
  EXPECT_EQ(old.member->lessor().stats().expired, 0u);  // one stall is forgiven
  clock_.now += std::chrono::milliseconds(1100);
  old.runtime->RunOnce();
  EXPECT_GT(old.member->lessor().stats().expired, 0u);
  old.stopped = false;
  network_.Hold(old.member->id(), false);
  network_.Deliver();
  ASSERT_TRUE(Until([&] { return !old.member->is_leader() && Applied(); }));
  for (int i = 0; i < 20; ++i) Step(milliseconds(100));
  for (auto& node : nodes_) {
    EXPECT_TRUE(node->member->lessor().Exists(7));
    EXPECT_EQ(Count(*node, "leased"), 1);
  }
  ExpectEqual();
}

TEST_F(ClusterTest, R33_ChangesOfTheLeaderDoNotGiveTheWholeTtlBack) {
  for (auto& node : nodes_) node->options.lease_checkpoints = true;
  Start();
  Grant(Leader(), 7, 600);
  for (int i = 0; i < 3005; ++i) Step(milliseconds(100));
  const auto remaining = [this] {
    return Leader().member->lessor().Find(7).value_or(lease::LeaseInfo{}).remaining_seconds;
  };
  EXPECT_LE(remaining(), 300);
  for (int i = 0; i < 3; ++i) {
    MakeLeader(Follower());
    EXPECT_GT(remaining(), 290);
    EXPECT_LE(remaining(), 301);  // an election timeout is added
  }
  // Nor do restarts of all.
  for (auto& node : nodes_) node->Kill(nullptr);
  Start();
  ASSERT_TRUE(Until([&] { return Leader().member->lessor().is_primary(); }));
  EXPECT_LE(remaining(), 301);
  // One lease that is gone does not keep the others from theirs.
  pb::LeaseCheckpointRequest request;
  request.add_checkpoints()->set_id(6);
  request.add_checkpoints()->set_id(7);
  request.mutable_checkpoints(1)->set_remaining_ttl(100);
  EXPECT_OK(Do(Leader(), RequestKind::kLeaseCheckpoint, request).status);
  MakeLeader(Follower());
  EXPECT_LE(remaining(), 101);
}

TEST_F(ClusterTest, R34_ALeaseThatEndedWithoutAQuorumIsRevokedOnceThereIsOne) {
  Start();
  Node& leader = Leader();
  Grant(leader, 7, 2);
  Put(leader, "leased", 7);
  for (auto& node : nodes_) {
    if (node.get() != &leader) node->Kill(nullptr);
  }
  for (int i = 0; i < 300; ++i) Step(milliseconds(100));
  EXPECT_EQ(Count(leader, "leased"), 1);
  Start();
  for (int i = 0; i < 50; ++i) Step(milliseconds(100));
  for (auto& node : nodes_) {
    EXPECT_FALSE(node->member->lessor().Exists(7));
    EXPECT_EQ(Count(*node, "leased"), 0);
  }
}

}  // namespace
}  // namespace member
