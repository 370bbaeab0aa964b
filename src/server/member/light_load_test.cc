// When a member of a simulated cluster commits its db.
#include <chrono>
#include <set>
#include <string>

#include "member/cluster_for_test.h"

namespace member {
namespace {

class LightLoadTest : public ClusterTest {
 protected:
  LightLoadTest() {
    for (auto& node : nodes_) node->options.snapshot_count = 100'000;
  }
  // The commits of `node` during so many seconds of one put after the other.
  size_t CommitsUnderLoad(Node& node, int seconds) {
    std::set<uint64_t> indexes;
    for (const base::Duration end = clock_.now + std::chrono::seconds(seconds); clock_.now < end;) {
      Put(node, "k");
      indexes.insert(node.member->backend().durable_index());
    }
    return indexes.size() - 1;
  }
  base::Duration TimeToCommit(Node& node) {
    const base::Duration begun = clock_.now;
    Member& member = *node.member;
    EXPECT_TRUE(Until([&] { return member.backend().durable_index() == member.applied_index(); }));
    return clock_.now - begun;
  }
};

TEST_F(LightLoadTest, OnlySteadySmallWritesWaitLonger) {
  constexpr auto kPrompt = std::chrono::milliseconds(120);
  Start();
  Node& node = Leader();
  CommitsUnderLoad(node, 3);
  EXPECT_THAT(CommitsUnderLoad(node, 15), testing::AllOf(testing::Ge(9u), testing::Le(11u)));
  EXPECT_LE(TimeToCommit(node), std::chrono::milliseconds(1520));

  EXPECT_OK(Await(BeginPut(node, "large", std::string(1 << 20, 'v'))).status);
  EXPECT_LE(TimeToCommit(node), kPrompt);

  for (int i = 0; i < 500; ++i) Step();
  for (int i = 0; i < 5; ++i) {
    Put(node, "after a quiet time");
    EXPECT_LE(TimeToCommit(node), kPrompt);
  }
}

TEST_F(LightLoadTest, AConfiguredIntervalHolds) {
  for (auto& node : nodes_) node->options.backend_batch_interval = std::chrono::milliseconds(100);
  Start();
  EXPECT_GT(CommitsUnderLoad(Leader(), 10), 40u);
}

}  // namespace
}  // namespace member
