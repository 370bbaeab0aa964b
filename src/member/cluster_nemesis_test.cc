// Whole members, three of them, on simulated disks and a network that loses, delays and parts: what
// was acknowledged is there at the end, and all hold the same. Deterministic by seed.
#include <cstdlib>
#include <set>

#include "member/cluster_for_test.h"

namespace member {
namespace {

class Nemesis : private TestCluster {
 public:
  using TestCluster::TestCluster;

  void Put() {
    Node& node = Any();
    if (node.member == nullptr) return;
    const std::string key = fmt::format("k{:05}", ++puts_);
    pb::PutRequest put;
    put.set_key(key);
    put.set_value(std::string(random_.Next() % 200, 'v'));
    node.member->Propose(RequestKind::kPut, put.SerializeAsString(),
                         std::make_unique<CallbackProposal>([this, key](const ApplyResult& result) {
                           if (result.status.ok()) acknowledged_.insert(key);
                         }));
  }

  void Disturb() {
    switch (random_.Below(9)) {
      case 0:
        if (Node& node = Any(); node.member != nullptr && Alive() > 1)
          node.Kill(random_.OneIn(2) ? &random_ : nullptr);
        break;
      case 5:
        if (Node& node = Any(); node.member != nullptr && Alive() > 1) {
          node.doomed = true;
          node.disk.FailAt(1 + random_.Below(100), absl::UnavailableError("the power goes"));
        }
        break;
      case 7:
        Any().db_stalls = random_.OneIn(2);
        break;
      case 8:  // rightly or wrongly
        if (Node& node = Any(); node.member != nullptr) network_.ReportDown(node.member->id());
        break;
      case 1:
        StartAll();
        break;
      case 2:
        if (Node& node = Any(); node.member != nullptr) network_.Part({node.member->id()});
        break;
      case 3:
        network_.Part({});
        break;
      case 4:
        network_.set_loss_percent(random_.Next() % 20);
        break;
      default:
        if (Node& from = Any(), &to = Any(); from.member != nullptr && to.member != nullptr)
          from.member->MoveLeader(to.member->id(), [](const absl::Status&) {});
        break;
    }
  }

  void Run() {
    StartAll();
    ASSERT_TRUE(Until([this] { return AllReady(); })) << "no leader to begin with";
    for (int i = 0; i < 1500; ++i) {
      if (random_.OneIn(3)) Put();
      if (random_.OneIn(60)) Disturb();
      Step();
      if (::testing::Test::HasFatalFailure()) return;
    }
    network_.Part({});
    network_.set_loss_percent(0);
    for (auto& node : nodes_) {
      if (node->doomed) node->Kill(&random_);
      node->db_stalls = false;
    }
    StartAll();
    const size_t before = acknowledged_.size();
    ASSERT_TRUE(Until([&] {
      if (acknowledged_.size() == before && random_.OneIn(10)) Put();
      return AllReady() && acknowledged_.size() > before && Applied();
    })) << "no progress after the end of all faults";
    Check();
  }

  void Check() {
    std::vector<uint32_t> hashes;
    for (auto& node : nodes_) {
      const auto hash = node->member->store().HashByRevision(0);
      ASSERT_OK(hash);
      hashes.push_back(hash->hash);
      // Every put has a key of its own.
      const mvcc::StoreStats stats = node->member->store().stats();
      ASSERT_EQ(stats.current_revision, stats.live_keys + 1) << "a put was applied twice";
      for (const std::string& key : acknowledged_) {
        std::string found;
        const auto range = node->member->store().Range({.key = key}, &found);
        ASSERT_OK(range);
        ASSERT_EQ(range->count, 1) << key << " was acknowledged and is gone";
      }
    }
    EXPECT_EQ(hashes[0], hashes[1]);
    EXPECT_EQ(hashes[0], hashes[2]);
  }

  size_t acknowledged() const { return acknowledged_.size(); }
  uint64_t snapshots_sent() const { return network_.snapshots_sent; }

 private:
  Node& Any() { return *nodes_[random_.Next() % nodes_.size()]; }
  size_t Alive() const {
    return static_cast<size_t>(std::count_if(
        nodes_.begin(), nodes_.end(), [](const auto& node) { return node->member != nullptr; }));
  }

  std::set<std::string> acknowledged_;
  uint64_t puts_ = 0;
};

// ENGRAM_NEMESIS_SEEDS: how many, for longer runs.
uint64_t SeedCount() {
  const char* count = std::getenv("ENGRAM_NEMESIS_SEEDS");
  return count != nullptr ? std::strtoull(count, nullptr, 10) : 50;
}

TEST(ClusterNemesisTest, NothingAcknowledgedIsLostAndAllEndAlike) {
  size_t acknowledged = 0;
  uint64_t snapshots = 0;
  for (uint64_t seed = 1; seed <= SeedCount(); ++seed) {
    SCOPED_TRACE(fmt::format("seed {}", seed));
    Nemesis nemesis(seed);
    nemesis.Run();
    if (::testing::Test::HasFailure()) return;
    acknowledged += nemesis.acknowledged();
    snapshots += nemesis.snapshots_sent();
  }
  // The rare paths were taken.
  EXPECT_GT(acknowledged, 4000u);
  EXPECT_GT(snapshots, 20u);
}

}  // namespace
}  // namespace member
