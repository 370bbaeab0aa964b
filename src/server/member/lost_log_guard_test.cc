// Which messages LostLogGuard admits, and whom it calls about them.
#include <chrono>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "member/fixture_for_test.h"
#include "member/lost_log.h"

namespace member {
namespace {

// Member 1, which knows 2 and 3, and 4 as removed. A member's URL is its id.
class LostLogGuardTest : public testing::Test {
 protected:
  using Type = raft::MessageType;

  struct HeldCalls final : peer::Transport {
    void Send(std::vector<raft::Message>) override {}
    void StartCall(peer::Call call) override { calls.push_back(std::move(call)); }
    std::vector<peer::Call> calls;
  };

  LostLogGuardTest() {
    base::SetLogLevel(base::LogLevel::kError);
    for (uint64_t id = 1; id <= 4; ++id)
      membership_.Add({.id = id, .peer_urls = {std::to_string(id)}});
    membership_.Remove(4);
    Start(/*founding=*/true);
  }

  void Start(bool founding) {
    guard_.emplace(LostLogGuard::Parts{options_, 1, status_, membership_, peers_,
                                       [this](const absl::Status& error) { fatal_ = error; }},
                   founding);
  }
  bool Admits(raft::NodeId from, raft::Term term, Type type = Type::kVote) {
    return guard_->Admits({.type = type, .to = 1, .from = from, .term = term});
  }
  bool IsEndedBy(raft::NodeId from, Type type) {
    fatal_ = absl::OkStatus();
    const bool admitted = Admits(from, 2, type);
    EXPECT_EQ(admitted, fatal_.ok());
    return IsLostLog(fatal_);
  }
  // Returns the URLs of the calls that were waiting.
  std::string Respond(const absl::StatusOr<peer::Answer>& response) {
    std::string urls;
    for (peer::Call& call : std::exchange(transport_.calls, {})) {
      EXPECT_EQ(call.request.path, "/members");
      urls += call.url;
      call.done(response);
    }
    return urls;
  }
  static peer::Answer ListsAsServed(uint64_t id) {
    return {.status = 200,
            .cluster_id = "c1",
            .body = "[" + cluster::EncodeMember({.id = id, .client_urls = {"http://a:9"}}) + "]"};
  }

  ManualClock clock_;
  MemberOptions options_{.clock = &clock_};
  MemberStatus status_;
  cluster::Membership membership_;
  HeldCalls transport_;
  PeerClient peers_{transport_};
  absl::Status fatal_;
  std::optional<LostLogGuard> guard_;
};

TEST_F(LostLogGuardTest, AnyLeaderThatWasNotRemovedEndsASoleVoter) {
  Start(/*founding=*/false);
  EXPECT_FALSE(IsEndedBy(9, Type::kHeartbeat));
  status_.read_now = true;
  for (const Type type : {Type::kHeartbeat, Type::kApp, Type::kSnap}) {
    SCOPED_TRACE(raft::MessageTypeName(type));
    EXPECT_TRUE(IsEndedBy(2, type));
    EXPECT_TRUE(IsEndedBy(9, type));
    EXPECT_FALSE(IsEndedBy(4, type));
  }
}

TEST_F(LostLogGuardTest, OnlyAnUnknownCandidateEndsASoleVoterWhileItsLogIsNew) {
  status_.read_now = true;
  EXPECT_FALSE(IsEndedBy(9, Type::kAppResp));
  for (const Type type : {Type::kVote, Type::kPreVote}) {
    SCOPED_TRACE(raft::MessageTypeName(type));
    Start(/*founding=*/false);
    EXPECT_FALSE(IsEndedBy(9, type));
    Start(/*founding=*/true);
    clock_.now += std::chrono::seconds(59);
    EXPECT_TRUE(IsEndedBy(9, type));
    EXPECT_FALSE(IsEndedBy(2, type));
    EXPECT_FALSE(IsEndedBy(4, type));
    clock_.now += std::chrono::seconds(1);
    EXPECT_FALSE(IsEndedBy(9, type));
  }
}

TEST_F(LostLogGuardTest, OnlyAFounderThatMissedTheFirstLeaderIsInDoubt) {
  EXPECT_TRUE(Admits(2, 2));
  status_.applied_term = 2;
  EXPECT_TRUE(Admits(2, 3));
  status_.applied_term = 1;
  Start(/*founding=*/false);
  EXPECT_TRUE(Admits(2, 3));
  EXPECT_TRUE(transport_.calls.empty());
  Start(/*founding=*/true);
  EXPECT_FALSE(Admits(2, 3));
}

TEST_F(LostLogGuardTest, HoldsMessagesBackUntilAPeerSaysThatItHasNeverServed) {
  EXPECT_FALSE(Admits(2, 3));
  EXPECT_FALSE(Admits(3, 3));
  EXPECT_EQ(Respond(absl::UnavailableError("connection refused")), "2");
  EXPECT_FALSE(Admits(9, 3));
  EXPECT_EQ(Respond(peer::Answer{.status = 503}), "23");
  EXPECT_FALSE(Admits(3, 3));
  EXPECT_EQ(Respond(ListsAsServed(3)), "3");
  EXPECT_TRUE(Admits(2, 3));
  EXPECT_OK(fatal_);
}

TEST_F(LostLogGuardTest, EndsAFounderThatHasServedBefore) {
  EXPECT_FALSE(Admits(2, 3));
  Respond(ListsAsServed(1));
  EXPECT_TRUE(IsLostLog(fatal_));
  EXPECT_FALSE(Admits(2, 3));
}

TEST_F(LostLogGuardTest, SparesAFounderThatCaughtUpDuringTheCall) {
  EXPECT_FALSE(Admits(2, 3));
  status_.applied_term = 2;
  EXPECT_EQ(Respond(ListsAsServed(1)), "2");
  EXPECT_OK(fatal_);
}

}  // namespace
}  // namespace member
