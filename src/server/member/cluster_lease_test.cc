// An acknowledged lease operation holds across changes of the leader, and a lease does not end
// through the cluster's fault.
#include <optional>

#include "member/cluster_for_test.h"
#include "member/errors.h"

namespace member {
namespace {

class ClusterLeaseTest : public ClusterTest {
 protected:
  using Ttl = std::shared_ptr<std::optional<absl::StatusOr<int64_t>>>;

  static Ttl BeginRenewal(Node& via, int64_t id) {
    Ttl ttl = std::make_shared<Ttl::element_type>();
    via.member->leases().Renew(id, nullptr,
                               [ttl](const absl::StatusOr<int64_t>& result) { *ttl = result; });
    return ttl;
  }
  absl::StatusOr<int64_t> AwaitTtl(const Ttl& ttl) {
    EXPECT_TRUE(Until([&] { return ttl->has_value(); }));
    return ttl->value_or(absl::UnknownError("no result"));
  }
  void Revoke(Node& via, int64_t id) {
    pb::LeaseRevokeRequest revoke;
    revoke.set_id(id);
    EXPECT_OK(Do(via, RequestKind::kLeaseRevoke, revoke).status);
  }
  void Pass(base::Duration time) {
    for (const base::Duration end = clock_.now + time; clock_.now < end;) Step();
  }
  // A leader other than `old` that has taken over the leases.
  Node& Successor(const Node& old) {
    Node* found = nullptr;
    EXPECT_TRUE(Until([&] {
      for (auto& node : nodes_) {
        if (node.get() != &old && node->member->lessor().is_primary()) found = node.get();
      }
      return found != nullptr;
    }));
    return *found;
  }
};

TEST_F(ClusterLeaseTest, ALeaderThatIsCutOffAcknowledgesNoRenewal) {
  Start();
  Node& old = Leader();
  Grant(old, 7, 60);
  network_.Part({old.member->id()});
  EXPECT_FALSE(AwaitTtl(BeginRenewal(old, 7)).ok());
}

TEST_F(ClusterLeaseTest, AnEarlyElectionAddsTheWaitThatItSkipped) {
  Start();
  Node& old = Leader();
  Grant(old, 7, 5);
  network_.Part({old.member->id()});
  Step();
  network_.ReportDown(old.member->id());
  // An etcd in its place renews the lease until it steps down, two election timeouts from now.
  const base::Duration promised = clock_.now + std::chrono::seconds(2 + 5);
  Node& successor = Successor(old);
  ASSERT_TRUE(Until([&] { return !successor.member->lessor().Exists(7); }));
  EXPECT_GE(clock_.now, promised);
  EXPECT_LT(clock_.now, promised + std::chrono::seconds(2));
}

// Each split vote would take a second or two from the clients' TTL.
TEST_F(ClusterLeaseTest, DistantMembersThatCampaignTogetherDoNotSplitTheVote) {
  Start();
  Node& old = Leader();
  network_.set_delay_steps(4);  // 100 ms each way
  Pass(std::chrono::seconds(1));
  const uint64_t term = old.member->term();
  network_.Part({old.member->id()});
  network_.ReportDown(old.member->id());
  EXPECT_EQ(Successor(old).member->term(), term + 1);
}

TEST_F(ClusterLeaseTest, ALeaseThatWasRevokedThroughAFollowerIsNotRenewed) {
  Start();
  Node& leader = Leader();
  Grant(leader, 7, 60);
  leader.runtime->apply().set_busy(true);
  Revoke(Follower(), 7);
  const Ttl ttl = BeginRenewal(leader, 7);
  Pass(std::chrono::seconds(1));
  leader.runtime->apply().set_busy(false);
  EXPECT_THAT(AwaitTtl(ttl), base::IsOkAndHolds(0));
}

TEST_F(ClusterLeaseTest, AFollowersRenewalWaitsForWhatIsCommittedButForNoRoundTrip) {
  Start();
  Node& leader = Leader();
  const auto renew = [&leader] {
    Ttl ttl = std::make_shared<Ttl::element_type>();
    leader.member->leases().RenewHere(
        7, [ttl](const absl::StatusOr<int64_t>& result) { *ttl = result; }, ReadKind::kForFollower);
    return ttl;
  };
  Grant(leader, 7, 60);
  network_.set_delay_steps(4);
  const Ttl prompt = renew();
  Step();
  ASSERT_TRUE(prompt->has_value());
  EXPECT_THAT(AwaitTtl(prompt), base::IsOkAndHolds(60));

  leader.runtime->apply().set_busy(true);
  Revoke(Follower(), 7);
  const Ttl revoked = renew();
  Pass(std::chrono::seconds(1));
  leader.runtime->apply().set_busy(false);
  EXPECT_THAT(AwaitTtl(revoked), base::IsOkAndHolds(0));
}

TEST_F(ClusterLeaseTest, AmongFiveVotersAFollowersRenewalTakesARoundOfTheLastElectionTimeout) {
  for (int i = 3; i < 5; ++i)
    nodes_.push_back(std::make_unique<Node>(network_, clock_, random_, i));
  for (auto& node : nodes_) {
    for (int i = 3; i < 5; ++i)
      node->options.initial_cluster[fmt::format("m{}", i)] = {Node::Url(i)};
  }
  Start();
  Node& leader = Leader();
  Grant(leader, 7, 60);
  network_.set_delay_steps(4);
  const auto is_renewed_at_once = [&] {
    Ttl ttl = std::make_shared<Ttl::element_type>();
    leader.member->leases().RenewHere(
        7, [ttl](const absl::StatusOr<int64_t>& result) { *ttl = result; }, ReadKind::kForFollower);
    Step();
    const bool renewed = ttl->has_value() && (*ttl)->ok();
    Pass(std::chrono::milliseconds(240));
    return renewed;
  };
  EXPECT_FALSE(is_renewed_at_once());
  for (int i = 0; i < 10; ++i) EXPECT_TRUE(is_renewed_at_once()) << i;

  network_.Part({leader.member->id(), Follower().member->id()});
  Pass(std::chrono::milliseconds(700));
  ASSERT_TRUE(leader.member->is_leader());
  EXPECT_FALSE(is_renewed_at_once());
}

TEST_F(ClusterLeaseTest, AnExpiryDoesNotEndANewLeaseWithTheSameId) {
  Start();
  Node& leader = Leader();
  int64_t id = 7;
  for (Node* via : {&Follower(), &leader}) {
    Grant(leader, ++id, 2);
    leader.runtime->apply().set_busy(true);
    pb::LeaseRevokeRequest revoke;
    revoke.set_id(id);
    pb::LeaseGrantRequest grant;
    grant.set_id(id);
    grant.set_ttl(60);
    Result revoked;
    Result granted;
    via->member->Propose(RequestKind::kLeaseRevoke, revoke.SerializeAsString(), Into(&revoked));
    via->member->Propose(RequestKind::kLeaseGrant, grant.SerializeAsString(), Into(&granted));
    const uint64_t expired = leader.member->lessor().stats().expired;
    ASSERT_TRUE(Until([&] { return leader.member->lessor().stats().expired > expired; }));
    leader.runtime->apply().set_busy(false);

    EXPECT_OK(Await(granted).status);
    Pass(std::chrono::seconds(10));
    EXPECT_TRUE(leader.member->lessor().Exists(id));
  }
}

TEST_F(ClusterLeaseTest, ANewLeaderDoesNotRenewWhatTheOldOneRevoked) {
  Start();
  Node& old = Leader();
  Node& next = Follower();
  Grant(next, 7, 60);
  next.runtime->apply().set_busy(true);
  Revoke(old, 7);
  old.member->MoveLeader(next.member->id(), [](const absl::Status&) {});
  ASSERT_TRUE(Until([&] { return next.member->is_leader(); }));
  const Ttl ttl = BeginRenewal(next, 7);
  Pass(std::chrono::milliseconds(200));
  next.runtime->apply().set_busy(false);
  EXPECT_THAT(AwaitTtl(ttl), base::IsOkAndHolds(0));
}

TEST_F(ClusterLeaseTest, AnExpiryIsDroppedOnceAnotherMemberHasLed) {
  Start();
  Node& leader = Leader();
  Grant(leader, 7, 60);
  Result expired;
  ProposalPtr expiry = Into(&expired);
  expiry->leader_term = leader.member->term();
  MakeLeader(Follower());
  MakeLeader(leader);

  pb::LeaseRevokeRequest revoke;
  revoke.set_id(7);
  leader.member->Propose(RequestKind::kLeaseRevoke, revoke.SerializeAsString(), std::move(expiry));
  EXPECT_EQ(Await(expired).status, NotLeaderError());
  EXPECT_TRUE(leader.member->lessor().Exists(7));
}

TEST_F(ClusterLeaseTest, ALeaseLivesWhileItsRenewalWaitsForALongEntry) {
  Start();
  Node& leader = Leader();
  Grant(leader, 7, 2);
  leader.runtime->apply().set_busy(true);
  Put(Follower(), "long");
  const Ttl ttl = BeginRenewal(leader, 7);
  Pass(std::chrono::seconds(5));
  leader.runtime->apply().set_busy(false);
  EXPECT_THAT(AwaitTtl(ttl), base::IsOkAndHolds(2));
  Pass(std::chrono::milliseconds(1900));
  EXPECT_TRUE(leader.member->lessor().Exists(7));
}

TEST_F(ClusterLeaseTest, ARenewalThatWaitedInASocketDuringAStallIsInTime) {
  Start();
  Node& leader = Leader();
  Grant(leader, 7, 2);
  clock_.now += std::chrono::seconds(3);
  EXPECT_THAT(AwaitTtl(BeginRenewal(leader, 7)), base::IsOkAndHolds(2));
}

TEST_F(ClusterLeaseTest, ARenewalOutlivesTheLeaderAlthoughTheLeaseHadACheckpoint) {
  for (auto& node : nodes_) {
    node->options.lease_checkpoints = true;
    node->options.lease_checkpoint_interval = std::chrono::seconds(9);
  }
  Start();
  Node& old = Leader();
  Grant(old, 7, 12);
  Pass(std::chrono::seconds(10));
  EXPECT_THAT(AwaitTtl(BeginRenewal(old, 7)), base::IsOkAndHolds(12));
  old.Kill(nullptr);
  EXPECT_GE(Successor(old).member->lessor().Find(7)->remaining_seconds, 12);
}

TEST_F(ClusterLeaseTest, RepeatedRenewalsReachTheSuccessorOfAFrozenLeaderInFewRequests) {
  constexpr int64_t kLeases = 300;
  Start();
  Node& old = Leader();
  Node& via = Follower();
  pb::LeaseGrantRequest grant;
  grant.set_ttl(10);
  Result granted;
  for (int64_t id = 1; id <= kLeases; ++id) {
    grant.set_id(id);
    old.member->Propose(RequestKind::kLeaseGrant, grant.SerializeAsString(), Into(&granted));
  }
  ASSERT_OK(Await(granted).status);
  network_.set_delay_steps(4);  // 100 ms each way
  Pass(std::chrono::seconds(1));

  old.stopped = true;
  network_.Hold(old.member->id(), true);
  std::vector<Ttl> ttls;
  for (int round = 0; round < 6; ++round) {
    for (int64_t id = 1; id <= kLeases; ++id) {
      ttls.push_back(BeginRenewal(via, id));
      if (id % 12 == 0) Step();
    }
  }
  const Ttl of_no_lease = BeginRenewal(via, kLeases + 1);

  for (const Ttl& ttl : ttls) ASSERT_THAT(AwaitTtl(ttl), base::IsOkAndHolds(10));
  EXPECT_THAT(AwaitTtl(of_no_lease), base::IsOkAndHolds(0));
  EXPECT_LT(network_.renewal_requests, 100u);
}

TEST_F(ClusterLeaseTest, ARenewalDoesNotShareARequestThatWasSentBeforeIt) {
  Start();
  Node& via = Follower();
  Grant(via, 7, 60);
  network_.set_delay_steps(4);
  const Ttl first = BeginRenewal(via, 7);
  const Ttl together = BeginRenewal(via, 7);
  Step();
  const Ttl later = BeginRenewal(via, 7);

  for (const Ttl& ttl : {first, together, later})
    EXPECT_THAT(AwaitTtl(ttl), base::IsOkAndHolds(60));
  EXPECT_EQ(network_.renewal_requests, 2u);
}

TEST_F(ClusterLeaseTest, AForwardedRenewalTimesOutWithoutALeader) {
  Start();
  Node& via = Follower();
  Grant(via, 7, 60);
  network_.Part({via.member->id()});
  EXPECT_EQ(AwaitTtl(BeginRenewal(via, 7)).status(), TimeoutError());
}

TEST_F(ClusterLeaseTest, ManyLeasesEndSoonInSmallBatches) {
  constexpr int64_t kLeases = 3000;
  for (auto& node : nodes_) {
    node->options.snapshot_count = 100000;
    node->options.wal_segment_bytes = 1 << 20;
  }
  Start();
  Node& leader = Leader();
  pb::LeaseGrantRequest grant;
  grant.set_ttl(2);
  Result granted;
  for (int64_t id = 1; id <= kLeases; ++id) {
    grant.set_id(id);
    leader.member->Propose(RequestKind::kLeaseGrant, grant.SerializeAsString(), Into(&granted));
  }
  ASSERT_OK(Await(granted).status);
  const lease::Lessor& lessor = leader.member->lessor();
  ASSERT_TRUE(Until([&] { return lessor.stats().expired > 0; }));

  const base::Duration begun = clock_.now;
  while (lessor.stats().leases > 0 && clock_.now - begun < std::chrono::seconds(1)) {
    ASSERT_LE(lessor.stats().expired - lessor.stats().revoked, 256u);
    Step(std::chrono::milliseconds(2));
  }
  EXPECT_EQ(lessor.stats().leases, 0u);
}

}  // namespace
}  // namespace member
