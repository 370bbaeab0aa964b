#include "dashboard/members.h"

#include <nlohmann/json.hpp>

#include "base/testing.h"

namespace dashboard {
namespace {

constexpr uint64_t kOurCluster = 7;

capture::MemberState Responding(uint64_t id, uint64_t leader) {
  return {.endpoint = "http://m" + std::to_string(id),
          .cluster_id = kOurCluster,
          .member_id = id,
          .leader = leader,
          .quorum = absl::OkStatus()};
}

// "ROLE HEALTH" of member 1.
std::string Shown(const std::vector<capture::MemberState>& states, bool learner = false) {
  const nlohmann::json member = MembersJson(
      kOurCluster, {{.id = 1, .client_urls = {"http://m1"}, .learner = learner}}, states)[0];
  EXPECT_EQ(member.contains("problem"),
            member["health"] == "unhealthy" || member["health"] == "unreachable");
  return member["role"].get<std::string>() + " " + member["health"].get<std::string>();
}

TEST(MembersJson, TakesRolesOnlyFromMembersWithAQuorum) {
  EXPECT_EQ(Shown({Responding(1, 1)}), "leader healthy");
  EXPECT_EQ(Shown({Responding(1, 2)}), "follower healthy");
  capture::MemberState wiped = Responding(1, 1);
  wiped.quorum = absl::FailedPreconditionError("it has founded another cluster");
  EXPECT_EQ(Shown({wiped}), "voter unhealthy");
}

TEST(MembersJson, CallsNobodyHealthyWhoDidNotSaySo) {
  EXPECT_EQ(Shown({Responding(2, 2)}), "voter unknown");
  EXPECT_EQ(Shown({{.endpoint = "http://m1", .status = absl::UnavailableError("refused")}}),
            "voter unreachable");
  capture::MemberState other = Responding(1, 1);
  other.cluster_id = kOurCluster + 1;
  EXPECT_EQ(Shown({other}), "voter unreachable");
  capture::MemberState full = Responding(1, 2);
  full.errors = {"memberID:1 alarm:NOSPACE"};
  EXPECT_EQ(Shown({full}), "follower unhealthy");
}

TEST(MembersJson, FindsAMemberAtAnEndpointThatItDoesNotAdvertise) {
  capture::MemberState local = Responding(1, 1);
  local.endpoint = "http://127.0.0.1:2379";
  EXPECT_EQ(Shown({{.endpoint = "http://m1", .status = absl::UnavailableError("refused")}, local}),
            "leader healthy");
}

TEST(MembersJson, ALearnerNeedsOnlyALeader) {
  capture::MemberState learner = Responding(1, 2);
  learner.is_learner = true;
  learner.quorum = absl::UnavailableError("it is a learner");
  EXPECT_EQ(Shown({learner}, /*learner=*/true), "learner healthy");
  learner.leader = 0;
  EXPECT_EQ(Shown({learner}, /*learner=*/true), "learner unhealthy");
}

}  // namespace
}  // namespace dashboard
