#include "capture/quorum.h"

#include "base/testing.h"

namespace capture {
namespace {

using testing::HasSubstr;

// Member 1 leads.
MemberState InQuorum(uint64_t id) {
  return {.endpoint = "m" + std::to_string(id),
          .cluster_id = 7,
          .member_id = id,
          .leader = 1,
          .revision = 100,
          .raft_index = 200 + id,
          .quorum = absl::OkStatus()};
}

MemberState CutOff(uint64_t id, int64_t revision) {
  MemberState member = InQuorum(id);
  member.revision = revision;
  member.quorum = absl::DeadlineExceededError("context deadline exceeded");
  return member;
}

MemberState Down(uint64_t id) {
  const absl::Status refused = absl::UnavailableError("refused");
  return {.endpoint = "m" + std::to_string(id), .status = refused, .quorum = refused};
}

TEST(HistoryOf, IgnoresAPartitionedMemberThatBelievesItLeads) {
  MemberState stale = CutOff(3, 50);
  stale.leader = 3;
  const auto now = HistoryOf({stale, InQuorum(2), InQuorum(1)});
  ASSERT_OK(now);
  EXPECT_TRUE(now->quorum);
  EXPECT_EQ(now->revision, 100);
  EXPECT_EQ(now->raft_index, 201);
}

TEST(HistoryOf, TakesTheRaftIndexOfAFollowerUnlessItIsBehindAProxy) {
  MemberState follower = InQuorum(2);
  EXPECT_EQ(HistoryOf({follower}).value().raft_index, 0);
  follower.members = {{.id = 1}, {.id = 2}};
  EXPECT_EQ(HistoryOf({follower}).value().raft_index, 202);
}

TEST(HistoryOf, NamesTheBestSurvivorWithoutAQuorum) {
  const auto now = HistoryOf({CutOff(1, 50), Down(2), CutOff(3, 60)});
  ASSERT_OK(now);
  EXPECT_FALSE(now->quorum);
  EXPECT_EQ(now->revision, 60);
  EXPECT_THAT(WhyAnotherHistory({.cluster_id = 7, .revision = 60, .raft_index = 900}, *now),
              HasSubstr("fell from 900 to 203"));
}

TEST(HistoryOf, DoesNotTakeARefusalForALostQuorum) {
  MemberState member = InQuorum(1);
  member.quorum = absl::PermissionDeniedError("etcdserver: permission denied");
  EXPECT_THAT(HistoryOf({member}), base::StatusIs(absl::StatusCode::kPermissionDenied));
  EXPECT_THAT(HistoryOf({Down(1), Down(2)}),
              base::StatusIs(absl::StatusCode::kUnavailable, "m1: refused; m2: refused"));
}

TEST(HistoryOf, RefusesTwoClusters) {
  MemberState other = InQuorum(2);
  other.cluster_id = 8;
  EXPECT_THAT(HistoryOf({InQuorum(1), other}),
              base::StatusIs(absl::StatusCode::kFailedPrecondition, HasSubstr("m2 to 8")));
}

TEST(ChooseSnapshotSource, RotatesOverFollowersAndThenTakesTheLeader) {
  const std::vector<MemberState> all = {InQuorum(1), InQuorum(2), InQuorum(3)};
  EXPECT_EQ(ChooseSnapshotSource(all, 0, {})->member_id, 2);
  EXPECT_EQ(ChooseSnapshotSource(all, 2, {})->member_id, 3);
  EXPECT_EQ(ChooseSnapshotSource(all, 3, {})->member_id, 2);
  EXPECT_EQ(ChooseSnapshotSource(all, 2, {3})->member_id, 1);
  EXPECT_EQ(ChooseSnapshotSource(all, 2, {1, 3})->member_id, 2);
}

TEST(ChooseSnapshotSource, TakesALaggingMemberOnlyWhenThereIsNoQuorum) {
  EXPECT_EQ(ChooseSnapshotSource({CutOff(2, 50), InQuorum(1)}, 1, {})->member_id, 1);
  EXPECT_FALSE(ChooseSnapshotSource({CutOff(2, 50), InQuorum(1)}, 0, {1}).ok());
  EXPECT_EQ(ChooseSnapshotSource({CutOff(2, 50), CutOff(3, 60)}, 3, {})->member_id, 3);
}

TEST(ChooseArchiveSource, PrefersTheLeaderAndNeedsAQuorum) {
  EXPECT_EQ(ChooseArchiveSource({InQuorum(2), InQuorum(1)})->member_id, 1);
  EXPECT_EQ(ChooseArchiveSource({CutOff(1, 50), InQuorum(2)})->member_id, 2);
  EXPECT_THAT(ChooseArchiveSource({CutOff(1, 50), Down(2)}),
              base::StatusIs(absl::StatusCode::kUnavailable, HasSubstr("no quorum")));
}

}  // namespace
}  // namespace capture
