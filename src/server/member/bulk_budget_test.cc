// Large writes through the members of a simulated cluster.
#include <algorithm>
#include <string>
#include <vector>

#include "member/cluster_for_test.h"

namespace member {
namespace {

class BulkBudgetTest : public ClusterTest {
 protected:
  // One of them fills the budget, whose shares are many: each step here takes 20 ms.
  static constexpr size_t kValueBytes = 13'000;

  BulkBudgetTest() {
    for (auto& node : nodes_) {
      node->options.bulk_write_bytes = 100;
      node->options.proposal_queue_bytes_max = 200 * kValueBytes;
    }
  }
  void BeginLargePuts(Node& via, int count) {
    for (int i = 0; i < count; ++i)
      large_.push_back(BeginPut(via, "large", std::string(kValueBytes, 'v')));
  }
  std::vector<int64_t> AwaitLargePuts() {
    std::vector<int64_t> revisions;
    for (const Result& put : std::exchange(large_, {})) {
      const ApplyResult result = Await(put);
      EXPECT_OK(result.status);
      revisions.push_back(result.revision);
    }
    return revisions;
  }

 private:
  std::vector<Result> large_;
};

TEST_F(BulkBudgetTest, ASmallWriteOvertakesAndLargeOnesKeepTheirOrder) {
  Start();
  for (Node* via : {&Leader(), &Follower()}) {
    BeginLargePuts(*via, 10);
    const int64_t small = Put(*via, "small");
    const std::vector<int64_t> large = AwaitLargePuts();
    EXPECT_LT(small, large[1]);
    EXPECT_TRUE(std::is_sorted(large.begin(), large.end()));
  }
}

TEST_F(BulkBudgetTest, NoWriteTimesOutOnASlowLink) {
  Start();
  network_.set_delay_steps(5);
  BeginLargePuts(Follower(), 100);  // one at a time, they would take most of a minute
  EXPECT_EQ(AwaitLargePuts().size(), 100u);
}

TEST_F(ClusterTest, ABurstThatANarrowLinkCarriesInTimeDoesNotTimeOut) {
  for (auto& node : nodes_) node->options.snapshot_count = 1000;
  Start();
  network_.set_link_bytes(40 << 10);  // 2 MiB/s
  std::vector<Result> puts(22);
  for (Result& put : puts) put = BeginPut(Follower(), "k", std::string(512 << 10, 'v'));
  for (const Result& put : puts) EXPECT_OK(Await(put).status);
}

TEST_F(BulkBudgetTest, NoWriteMissesItsClientsDeadline) {
  Start();
  std::vector<Result> puts(40);
  for (Result& put : puts) {
    ProposalPtr proposal = Into(&put);
    proposal->deadline = clock_.now + std::chrono::milliseconds(500);
    Follower().member->Propose(RequestKind::kPut, PutOf("k", std::string(kValueBytes, 'v')),
                               std::move(proposal));
  }
  for (const Result& put : puts) EXPECT_OK(Await(put).status);
}

TEST_F(BulkBudgetTest, AWriteWithLittleMoreTimeThanACommitTakesIsNotHeld) {
  network_.set_delay_steps(4);
  Start();
  const base::Duration begun = clock_.now;
  Put(Follower(), "small");
  const base::Duration allowed = (clock_.now - begun) * 7 / 5;
  std::vector<Result> puts(10);
  for (Result& put : puts) {
    ProposalPtr proposal = Into(&put);
    proposal->deadline = clock_.now + allowed;
    Follower().member->Propose(RequestKind::kPut, PutOf("k", std::string(kValueBytes, 'v')),
                               std::move(proposal));
  }
  for (const base::Duration end = clock_.now + allowed; clock_.now < end;) Step();
  for (const Result& put : puts) EXPECT_TRUE(put->has_value() && (*put)->status.ok());
}

TEST_F(BulkBudgetTest, TheBudgetGrowsWithTheTimeOfACommit) {
  for (auto& node : nodes_) node->options.bulk_write_bytes = kValueBytes / 10;
  Start();
  network_.set_delay_steps(3);
  for (int second = 0; second < 7; ++second) {
    BeginLargePuts(Follower(), 1);
    for (int i = 0; i < 50; ++i) Step();
  }
  const base::Duration begun = clock_.now;
  BeginLargePuts(Follower(), 60);  // with one share, the last would go after 3.5 s
  AwaitLargePuts();
  EXPECT_LT(clock_.now - begun, std::chrono::milliseconds(2500));
}

TEST_F(BulkBudgetTest, WritesThatItHoldsTakeNoRoomFromThoseThatWaitForASync) {
  Start();
  Node& leader = Leader();
  for (auto& node : nodes_) node->runtime->wal().set_busy(true);
  BeginLargePuts(leader, 140);
  Step(std::chrono::milliseconds(1));
  BeginLargePuts(leader, 140);
  for (int i = 0; i < 30; ++i) Step();
  for (auto& node : nodes_) node->runtime->wal().set_busy(false);
  EXPECT_EQ(AwaitLargePuts().size(), 280u);
}

TEST_F(BulkBudgetTest, NoWriteIsRefusedForThoseThatWait) {
  Start();
  Node& follower = Follower();
  for (int i = 0; i < 40; ++i) {
    BeginLargePuts(follower, 10);
    Step();
  }
  Put(follower, "small");
  EXPECT_EQ(AwaitLargePuts().size(), 400u);
}

TEST_F(BulkBudgetTest, ALostWriteHoldsOthersForASecond) {
  Start();
  Node& follower = Follower();
  network_.Part({follower.member->id()});
  const Result lost = BeginPut(follower, "lost", std::string(kValueBytes, 'v'));
  Step();
  network_.Part({});
  const base::Duration begun = clock_.now;
  BeginLargePuts(follower, 1);
  AwaitLargePuts();
  EXPECT_LT(clock_.now - begun, std::chrono::milliseconds(1500));
  EXPECT_FALSE(lost->has_value());
}

}  // namespace
}  // namespace member
