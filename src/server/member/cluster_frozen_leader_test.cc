// A leader that is silent towards a quorum is replaced early, and no other is. Three members with
// simulated clock, disks and network.
#include <chrono>

#include "member/cluster_for_test.h"

namespace member {
namespace {

using std::chrono::milliseconds;

class FrozenLeaderTest : public ClusterTest {
 protected:
  // Shorter than any election timeout, also after a heartbeat that was left out.
  static constexpr milliseconds kBelowTimeout{600};

  static constexpr milliseconds kUntilHeartbeat{250};

  FrozenLeaderTest() { network_.round_trip = milliseconds(1); }

  void Run(base::Duration time) {
    for (const base::Duration end = clock_.now + time; clock_.now < end;) Step(milliseconds(1));
  }
  void Freeze(Node& node, bool frozen = true) {
    node.stopped = frozen;
    network_.Hold(node.member->id(), frozen);
  }
  Node& Other(const Node& one, const Node& another) {
    return **std::ranges::find_if(
        nodes_, [&](const auto& node) { return node.get() != &one && node.get() != &another; });
  }
  bool HasSuccessor(const Node& leader) const {
    return std::ranges::any_of(nodes_, [&](const auto& node) {
      return node.get() != &leader && node->member->is_leader();
    });
  }
  // Freezes the leader while one follower has a call, and thaws it `then` after its replacement.
  base::Duration TimeToReplace(const std::function<void(Node&)>& call,
                               base::Duration then = milliseconds(1500)) {
    Node& leader = Leader();
    Node& follower = Follower();
    Run(kUntilHeartbeat);
    Put(follower, "k");
    Freeze(leader);
    const base::Duration frozen = clock_.now;
    call(follower);
    while (!HasSuccessor(leader) && clock_.now - frozen < std::chrono::seconds(10))
      Run(milliseconds(1));
    const base::Duration took = clock_.now - frozen;
    Run(then);
    Freeze(leader, false);
    ExpectEqual();
    return took;
  }
  static void Write(Node& via) { BeginPut(via, "k"); }
  static auto IsBetween(int low_ms, int high_ms) {
    return testing::AllOf(testing::Ge(milliseconds(low_ms)), testing::Lt(milliseconds(high_ms)));
  }
};

TEST_F(FrozenLeaderTest, AnyForwardedCallOfOneFollowerHasItReplaced) {
  Start();
  Grant(Leader(), 7, 1000);
  EXPECT_THAT(TimeToReplace(Write), IsBetween(250, 310));
  EXPECT_THAT(TimeToReplace(BeginRead), IsBetween(250, 310));
  const auto renew = [](Node& via) { via.member->leases().Renew(7, nullptr, [](const auto&) {}); };
  EXPECT_THAT(TimeToReplace(renew), IsBetween(250, 310));
}

TEST_F(FrozenLeaderTest, NobodyProbesWithoutACallThatWaits) {
  Start();
  for (int i = 0; i < 20; ++i) {
    Run(milliseconds(37 * i));
    const Result put = BeginPut(Follower(), "k");
    Run(milliseconds(20));
    EXPECT_TRUE(put->has_value());
  }
  EXPECT_GT(TimeToReplace([](Node&) {}), kBelowTimeout);
  EXPECT_EQ(network_.probes, 0u);
}

TEST_F(FrozenLeaderTest, ALeaderWhosePortRespondsStays) {
  Start();
  Run(kUntilHeartbeat);
  Node& leader = Leader();
  const Result read = BeginRead(Follower());
  leader.stopped = true;
  Run(kBelowTimeout);
  leader.stopped = false;
  EXPECT_OK(Await(read).status);
  EXPECT_GT(network_.probes, 0u);
  EXPECT_FALSE(HasSuccessor(leader));
}

TEST_F(FrozenLeaderTest, ALeaderWhoseBytesArriveStays) {
  Start();
  Run(kUntilHeartbeat);
  Node& leader = Leader();
  Write(Follower());
  Freeze(leader);
  for (int i = 0; i < 12; ++i) {
    Run(kBelowTimeout / 12);
    ++network_.received_bytes;
  }
  EXPECT_FALSE(HasSuccessor(leader));
}

// The other follower is etcd, or its timers were set.
TEST_F(FrozenLeaderTest, WithoutAQuorumThatAgreesNoCallNoticesTheDoubt) {
  nodes_[0]->options.probes_silent_leader = false;
  Start();
  if (!nodes_[1]->member->is_leader()) MakeLeader(*nodes_[1]);
  Run(kUntilHeartbeat);
  Freeze(*nodes_[1]);
  const Result read = BeginRead(*nodes_[2]);
  Run(kBelowTimeout);
  EXPECT_EQ(nodes_[2]->member->leader(), nodes_[1]->member->id());
  Freeze(*nodes_[1], false);
  EXPECT_OK(Await(read).status);
  EXPECT_FALSE(HasSuccessor(*nodes_[1]));
}

// It is etcd, or its timers were set.
TEST_F(FrozenLeaderTest, ALeaderThatHasNotConsentedGetsTheElectionTimeout) {
  nodes_[0]->options.probes_silent_leader = false;
  Start();
  if (!nodes_[0]->member->is_leader()) MakeLeader(*nodes_[0]);
  Run(kUntilHeartbeat);
  Write(Follower());
  Freeze(*nodes_[0]);
  Run(kBelowTimeout);
  EXPECT_FALSE(HasSuccessor(*nodes_[0]));
  EXPECT_EQ(network_.probes, 0u);
}

TEST_F(FrozenLeaderTest, AVoterThatStallsTooDoesNotAgree) {
  Start();
  Run(kUntilHeartbeat);
  Node& leader = Leader();
  Node& voter = Other(leader, Follower());
  Write(Follower());
  Freeze(leader);
  for (int i = 0; i < 4; ++i) {
    Run(milliseconds(50));
    voter.stopped = true;
    Run(milliseconds(100));
    voter.stopped = false;
  }
  EXPECT_FALSE(HasSuccessor(leader));
}

TEST_F(FrozenLeaderTest, ADistantLeaderGetsTenRoundTrips) {
  Start();
  network_.round_trip = milliseconds(50);
  EXPECT_THAT(TimeToReplace(Write), IsBetween(500, 560));
  network_.round_trip = std::nullopt;
  EXPECT_GT(TimeToReplace(Write), kBelowTimeout);
}

TEST_F(FrozenLeaderTest, ALeaderThatWasSlowLatelyMayBeSlowerStill) {
  Start();
  Run(kUntilHeartbeat);
  Node& leader = Leader();
  Node& follower = Follower();
  for (const int pause_ms : {150, 450}) {
    Freeze(leader);
    const Result put = BeginPut(follower, "k");
    Run(milliseconds(pause_ms));
    Freeze(leader, false);
    EXPECT_OK(Await(put).status);
    EXPECT_FALSE(HasSuccessor(leader));
  }
  Run(std::chrono::seconds(11));
  EXPECT_THAT(TimeToReplace(Write), IsBetween(250, 310));
}

TEST_F(FrozenLeaderTest, EachQuickReturnDoublesTheThresholdForAnHour) {
  Start();
  Node& first = Leader();
  EXPECT_THAT(TimeToReplace(Write, milliseconds(100)), IsBetween(250, 310));
  MakeLeader(first);
  EXPECT_THAT(TimeToReplace(Write, milliseconds(100)), IsBetween(500, 560));
  MakeLeader(first);
  EXPECT_GT(TimeToReplace(Write), kBelowTimeout);
  Step(std::chrono::hours(1));
  Run(milliseconds(500));
  EXPECT_THAT(TimeToReplace(Write), IsBetween(250, 310));
}

}  // namespace
}  // namespace member
