// An entry has one effect on all members and is applied at most once, and every state that reaches
// the disk can be started from. Three members with simulated clock, disks and network.
#include <atomic>
#include <memory>
#include <string>

#include "member/cluster_for_test.h"
#include "member/errors.h"
#include "proto/internal.pb.h"
#include "support/db_edits.h"
#include "wal/scan.h"

namespace member {
namespace {

using base::StatusIs;
using testing::HasSubstr;

void OverwriteInDb(Node& node, const std::string& from, const std::string& to) {
  const std::string path = PathsOf(node.options).db;
  ASSERT_OK_AND_ASSIGN(const std::string contents, node.disk.Contents(path));
  ASSERT_OK_AND_ASSIGN(const auto file, node.disk.Open(path, {.write = true}));
  ASSERT_NE(contents.find(from), std::string::npos);
  std::string changed = contents;
  for (size_t at = contents.find(from); at != std::string::npos; at = contents.find(from, at + 1))
    changed.replace(at, to.size(), to);
  ASSERT_OK(file->WriteAt(0, test_support::WithSameChecksums(contents, changed)));
}

std::unique_ptr<wal::Log> OpenWalOf(Node& node) {
  const std::string dir = PathsOf(node.options).wal_dir;
  const wal::SnapshotScan scan = wal::ValidSnapshotRecords(node.disk, dir).value();
  return wal::Log::Open(node.disk, dir, scan.snapshots.back(),
                        {.segment_bytes = node.options.wal_segment_bytes})
      .value()
      .log;
}

TEST_F(ClusterTest, WhatEtcdCannotParseIsNotProposed) {
  Start();
  Result result;
  Leader().member->Propose(RequestKind::kPut, PutOf("k") + "\x20" + std::string(9, '\xff') + "\x7f",
                           Into(&result));
  EXPECT_EQ(Await(result).status, MalformedRequestError());
  EXPECT_EQ(Count(Leader(), "k"), 0);
}

TEST_F(ClusterTest, UnknownFieldsThatOnlyGoParsesAreApplied) {
  Start();
  const std::string deep_groups = std::string(200, '\x7b') + std::string(200, '\x7c');
  Grant(Leader(), 7, 100);
  Result result;
  Leader().member->Propose(RequestKind::kLeaseRevoke, "\x08\x07" + deep_groups, Into(&result));
  EXPECT_OK(Await(result).status);
  EXPECT_FALSE(Leader().member->lessor().Exists(7));
}

TEST_F(ClusterTest, AMemberThatCannotReadARecordEndsAndDoesNotSkipTheEntry) {
  Start();
  Node& leader = Leader();
  Node& damaged = Follower();
  const std::string whole = "\x0a\x07guarded";
  // A record that does not decode, and one that decodes to something else.
  for (const std::string broken : {"\x0a\x7fguarded", "\x0a\x07another"}) {
    ASSERT_OK(Await(BeginPut(leader, "guarded", "old")).status);
    ASSERT_TRUE(Until([this] { return Applied(); }));
    ASSERT_OK(damaged.member->backend().ForceCommit());
    OverwriteInDb(damaged, whole, broken);

    pb::TxnRequest txn;
    pb::Compare* const compare = txn.add_compare();
    compare->set_key("guarded");
    compare->set_target(pb::Compare::VALUE);
    compare->set_value("old");
    txn.add_success()->mutable_request_put()->set_key("guarded");
    damaged.stopped = true;
    ASSERT_OK(Do(leader, RequestKind::kTxn, txn).status);
    for (int i = 0; i < 20 && damaged.observer.fatal.ok(); ++i) {
      damaged.runtime->RunOnce();
      Step();
    }
    EXPECT_THAT(damaged.observer.fatal,
                StatusIs(absl::StatusCode::kDataLoss, HasSubstr("cannot be applied")));

    ASSERT_OK(damaged.member->backend().ForceCommit());
    damaged.Kill(nullptr);
    damaged.stopped = false;
    OverwriteInDb(damaged, broken, whole);
    Start();
    ExpectEqual();
  }
}

TEST_F(ClusterTest, AProposalWhoseClientHasGoneIsDropped) {
  Start();
  Node& cut_off = Follower();
  network_.Part({cut_off.member->id()});
  ASSERT_TRUE(Until([&] { return cut_off.member->leader() == raft::kNoNode; }));

  Result cancelled;
  ProposalPtr proposal = Into(&cancelled);
  const auto flag = std::make_shared<std::atomic<bool>>(false);
  proposal->cancelled = flag;
  cut_off.member->Propose(RequestKind::kPut, PutOf("cancelled"), std::move(proposal));
  Result late;
  proposal = Into(&late);
  proposal->deadline = clock_.now + std::chrono::milliseconds(30);
  cut_off.member->Propose(RequestKind::kPut, PutOf("late"), std::move(proposal));
  const Result patient = BeginPut(cut_off, "patient");
  Step();
  flag->store(true);
  network_.Part({});

  EXPECT_OK(Await(patient).status);
  EXPECT_TRUE(absl::IsCancelled(Await(cancelled).status));
  EXPECT_TRUE(absl::IsDeadlineExceeded(Await(late).status));
  EXPECT_EQ(Count(cut_off, "cancelled") + Count(cut_off, "late"), 0);
}

TEST_F(ClusterTest, MembersStartAgainWhileTheClusterVersionIsUndecided) {
  Start();
  pb::ClusterVersionSetRequest set;
  set.set_ver("3.0.0");
  ASSERT_OK(Do(Leader(), RequestKind::kClusterVersionSet, set).status);
  ASSERT_TRUE(Until([this] { return Applied(); }));
  EXPECT_EQ(nodes_[0]->member->storage_version(), "");
  // What the first release left.
  nodes_[1]->member->backend().Put(mvcc::Bucket::kMeta, "storageVersion", "3.0.0");
  for (auto& node : nodes_) {
    ASSERT_OK(node->member->backend().ForceCommit());
    node->Kill(nullptr);
  }
  Start();
  EXPECT_EQ(nodes_[1]->member->storage_version(), "");
}

TEST_F(ClusterTest, AnOwnSnapshotThatAReceivedOneOvertakesIsNotRecorded) {
  Start();
  Node& leader = Leader();
  Node& slow = Follower();
  slow.db_stalls = true;
  PutMany(leader, 40);  // its own snapshot is due, and waits for the db
  network_.Part({slow.member->id()});
  PutMany(leader, 100);
  network_.Part({});
  ASSERT_TRUE(Until([this] { return Applied(); }));
  ASSERT_GT(network_.snapshots_sent, 0u);
  slow.db_stalls = false;
  PutMany(leader, 3);
  EXPECT_THAT(slow.observer.snapshots, testing::IsEmpty());

  // The first release did record it.
  slow.Kill(nullptr);
  ASSERT_OK(OpenWalOf(slow)->SaveSnapshotRecord({.index = 31,
                                                 .term = leader.member->term(),
                                                 .conf_state = {.voters = {leader.member->id()}}}));
  Start();
  ExpectEqual();
}

TEST_F(ClusterTest, EntriesThatASnapshotReplacedDoNotComeBackAtARestart) {
  Start();
  Node& old = Leader();
  network_.Part({old.member->id()});
  for (int i = 0; i < 200; ++i) BeginPut(old, "uncommitted");
  ASSERT_TRUE(Until([&] { return !old.member->is_leader(); }));
  PutMany(Leader(), 100);
  ASSERT_OK(network_.SendSnapshot(*Leader().member, *old.member));
  Step();
  old.Kill(nullptr);

  ASSERT_OK_AND_ASSIGN(Bootstrapped found, Bootstrap(old.options, {}, old.transport));
  EXPECT_GT(found.start_index, 100u);
  EXPECT_EQ(found.entries.size(), 0u);
  found = {};
  network_.Part({});
  Start();
  ExpectEqual();
}

TEST_F(ClusterTest, ForceNewClusterRefusesARemovedMember) {
  Start();
  for (int i = 0; i < 300; ++i) Step();
  Node& removed = Follower();
  Result removal;
  Leader().member->RemoveMember(removed.member->id(), Into(&removal));
  ASSERT_OK(Await(removal).status);
  ASSERT_TRUE(Until([&] { return removed.member->membership()->members.size() == 2; }));
  ASSERT_OK(removed.member->Stop());
  removed.Kill(nullptr);

  removed.options.force_new_cluster = true;
  EXPECT_THAT(removed.Start(), base::StatusIs(absl::StatusCode::kFailedPrecondition,
                                              testing::HasSubstr("was removed from its cluster")));
}

}  // namespace
}  // namespace member
