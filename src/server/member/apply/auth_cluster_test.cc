// Auth in a cluster: every member refuses and applies the same entries.
#include "auth/errors.h"
#include "auth/policy.h"
#include "member/cluster_for_test.h"

namespace member {
namespace {

class AuthClusterTest : public ClusterTest {
 protected:
  ApplyResult As(const auth::Identity& who, RequestKind kind, std::string_view message) {
    Result result;
    ProposalPtr proposal = Into(&result);
    proposal->identity = who;
    Leader().member->Propose(kind, message, std::move(proposal));
    return Await(result);
  }
  auth::Identity Now(const std::string& user) { return {user, Leader().member->auth().revision()}; }
  // A request whose fields 1, 2, ... are these.
  void Manage(RequestKind kind, std::initializer_list<std::string_view> fields) {
    std::string message;
    uint32_t number = 0;
    for (const std::string_view field : fields)
      base::wire::AppendNonEmpty(&message, ++number, field);
    EXPECT_OK(As(Now("root"), kind, message).status);
  }
  // Alice may write the key "a".
  void EnableAuth() {
    Manage(RequestKind::kAuthUserAdd, {"root", "", "", "aGFzaA=="});
    Manage(RequestKind::kAuthUserGrantRole, {"root", "root"});
    Manage(RequestKind::kAuthUserAdd, {"alice", "", "", "aGFzaA=="});
    Manage(RequestKind::kAuthRoleAdd, {"writer"});
    Manage(RequestKind::kAuthRoleGrantPermission,
           {"writer", auth::EncodePermission({auth::Permission::Type::kWrite, "a", ""})});
    Manage(RequestKind::kAuthUserGrantRole, {"alice", "writer"});
    Manage(RequestKind::kAuthEnable, {});
  }
};

TEST_F(AuthClusterTest, RefusedRequestsEndNoMember) {
  Start();
  EXPECT_EQ(As({}, RequestKind::kAuthEnable, "").status, auth::NoRootUserError());
  EXPECT_EQ(As({}, RequestKind::kAuthenticate, "").status, auth::NotEnabledError());
  EXPECT_OK(As({}, RequestKind::kAuthUserList, "").status);
  EnableAuth();
  EXPECT_OK(As({}, RequestKind::kAuthStatus, "").status);
  EXPECT_EQ(As({}, RequestKind::kPut, PutOf("a")).status, auth::UserEmptyError());
  EXPECT_EQ(As(Now("alice"), RequestKind::kPut, PutOf("b")).status, auth::PermissionDeniedError());
  EXPECT_EQ(As(Now("alice"), RequestKind::kAuthDisable, "").status, auth::PermissionDeniedError());
  ExpectEqual();
  EXPECT_EQ(Follower().member->store().current_revision(), 1);
}

TEST_F(AuthClusterTest, AWriteIsJudgedWhenItIsApplied) {
  Start();
  EnableAuth();
  const auth::Identity before = Now("alice");
  EXPECT_OK(As(before, RequestKind::kPut, PutOf("a")).status);
  Manage(RequestKind::kAuthUserRevokeRole, {"alice", "writer"});
  EXPECT_EQ(As(before, RequestKind::kPut, PutOf("a")).status, auth::OldRevisionError());
  ExpectEqual();
}

TEST_F(AuthClusterTest, AReceivedSnapshotBringsItsAuthState) {
  Start();
  Node& absent = Follower();
  absent.Kill(nullptr);
  EnableAuth();
  for (int i = 0; i < 80; ++i) EXPECT_OK(As(Now("alice"), RequestKind::kPut, PutOf("a")).status);
  ASSERT_OK(absent.Start());
  ExpectEqual();
  EXPECT_TRUE(absent.member->auth().enabled());
  EXPECT_EQ(absent.member->auth().revision(), Leader().member->auth().revision());

  EXPECT_OK(As(Now("alice"), RequestKind::kPut, PutOf("a")).status);
  EXPECT_EQ(As(Now("alice"), RequestKind::kPut, PutOf("b")).status, auth::PermissionDeniedError());
  ExpectEqual();
}

TEST_F(AuthClusterTest, TheAuthRevisionSurvivesPowerCuts) {
  Start();
  EnableAuth();
  for (int i = 0; i < 5; ++i) {
    Node& follower = Follower();
    Manage(RequestKind::kAuthRoleAdd, {"role" + std::to_string(i)});
    follower.Kill(&random_);
    ASSERT_OK(follower.Start());
    EXPECT_OK(As(Now("alice"), RequestKind::kPut, PutOf("a")).status);
    ExpectEqual();
    EXPECT_EQ(follower.member->auth().revision(), Leader().member->auth().revision());
  }
}

TEST_F(AuthClusterTest, ALeaseExpiresWithKeysThatOnlyRootMayDelete) {
  Start();
  Grant(Leader(), 7, 30);
  Put(Leader(), "secret", 7);
  EnableAuth();
  pb::LeaseRevokeRequest revoke;
  revoke.set_id(7);
  EXPECT_EQ(As(Now("alice"), RequestKind::kLeaseRevoke, revoke.SerializeAsString()).status,
            auth::PermissionDeniedError());
  EXPECT_TRUE(Until([this] { return Count(*nodes_[0], "secret") == 0; }));
  ExpectEqual();
}

}  // namespace
}  // namespace member
