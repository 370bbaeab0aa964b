#include "auth/store.h"

#include "auth/errors.h"
#include "auth/policy.h"
#include "auth/simple_token.h"
#include "auth/token_table.h"
#include "base/bytes.h"
#include "base/testing.h"
#include "mvcc/backend.h"
#include "support/memory_files.h"

namespace auth {
namespace {

using mvcc::Bucket;
using std::chrono::seconds;

class AuthStoreTest : public testing::Test, public base::Clock {
 protected:
  base::Duration Monotonic() const override { return now_; }
  base::Duration Wall() const override { return now_; }

  void SetUp() override {
    ASSERT_OK_AND_ASSIGN(
        backend_,
        mvcc::Backend::Open({.files = &files_, .clock = this, .random = &random_, .path = "/db"}));
    store_ = std::make_unique<Store>(*backend_, *this, seconds(10));
    ASSERT_OK(store_->Load());
  }
  void EnableWithAlice() {
    ASSERT_OK(store_->AddUser("root", "aGFzaA==", false));
    ASSERT_OK(store_->GrantRole("root", "root"));
    ASSERT_OK(store_->AddUser("alice", "aGFzaA==", false));
    ASSERT_OK(store_->Enable());
  }
  std::string Stored(Bucket bucket, std::string_view key) const {
    return base::ToHex(backend_->View()->Get(bucket, key).value().value_or(""));
  }
  std::string LogIn(std::string_view user) {
    return store_->Login(user, NewSimpleTokenPrefix(), 8).value();
  }

  base::Duration now_{};
  test_support::MemoryFiles files_;
  base::SeededRandom random_{1};
  std::unique_ptr<mvcc::Backend> backend_;
  std::unique_ptr<Store> store_;
};

// The bytes are those of a db file of etcd 3.7.
TEST_F(AuthStoreTest, StoresWhatEtcdStores) {
  using Type = Permission::Type;
  EXPECT_EQ(Stored(Bucket::kAuth, "authRevision"), "0000000000000001");
  ASSERT_OK(store_->AddUser("bob", "", true));
  ASSERT_OK(store_->AddRole("r1"));
  ASSERT_OK(store_->GrantPermission("r1", {Type::kReadWrite, "k1", ""}));
  ASSERT_OK(store_->GrantPermission("r1", {Type::kWrite, "zz", "z{"}));
  ASSERT_OK(store_->GrantPermission("r1", {Type::kRead, "a/", "b/"}));
  ASSERT_OK(store_->GrantPermission("r1", {Type::kRead, "from", std::string(kOpenEnd)}));
  EXPECT_EQ(Stored(Bucket::kAuthUsers, "bob"), "0a03626f6222020801");
  EXPECT_EQ(Stored(Bucket::kAuthRoles, "r1"),
            "0a02723112081202612f1a02622f1209120466726f6d1a01001206080212026b31"
            "120a080112027a7a1a027a7b");
  EXPECT_EQ(Stored(Bucket::kAuth, "authRevision"), "0000000000000007");
}

TEST_F(AuthStoreTest, RightsFollowRolesAndOldIdentitiesAreRefused) {
  EnableWithAlice();
  const auto may_read = [this] {
    return store_->policy()->CheckKeys({"alice", store_->revision()}, Access::kRead, "k");
  };
  ASSERT_OK(store_->AddRole("r"));
  ASSERT_OK(store_->GrantRole("alice", "r"));
  EXPECT_EQ(may_read(), PermissionDeniedError());
  ASSERT_OK(store_->GrantPermission("r", {.key = "k"}));
  EXPECT_OK(may_read());
  ASSERT_OK(store_->Load());
  EXPECT_OK(may_read());
  EXPECT_EQ(store_->policy()->CheckKeys({"alice", store_->revision() - 1}, Access::kRead, "k"),
            OldRevisionError());
  ASSERT_OK(store_->DeleteRole("r"));
  EXPECT_EQ(may_read(), PermissionDeniedError());
}

TEST_F(AuthStoreTest, ASimpleTokenLivesWhileItIsUsed) {
  EnableWithAlice();
  const std::string token = LogIn("alice");
  EXPECT_EQ(EntryIndexOfSimpleToken(token), 8U);
  for (int i = 0; i < 3; ++i) {
    now_ += seconds(9);
    EXPECT_EQ(store_->UseSimpleToken(token).value_or(Identity()).user, "alice");
  }
  now_ += seconds(10);
  EXPECT_FALSE(store_->UseSimpleToken(token));
}

TEST_F(AuthStoreTest, TokensEndWithThePasswordTheUserOrAuth) {
  EnableWithAlice();
  const std::string root = LogIn("root");
  const std::string first = LogIn("alice");
  ASSERT_OK(store_->ChangePassword("alice", "bmV3"));
  EXPECT_FALSE(store_->UseSimpleToken(first));

  // As in a received snapshot.
  const std::string second = LogIn("alice");
  backend_->Put(Bucket::kAuthUsers, "alice", EncodeUser({.name = "alice", .password_hash = "x"}));
  ASSERT_OK(store_->Load());
  EXPECT_FALSE(store_->UseSimpleToken(second));

  const std::string third = LogIn("alice");
  ASSERT_OK(store_->DeleteUser("alice"));
  EXPECT_FALSE(store_->UseSimpleToken(third));
  EXPECT_TRUE(store_->UseSimpleToken(root));
  store_->Disable();
  EXPECT_FALSE(store_->UseSimpleToken(root));
}

TEST_F(AuthStoreTest, ALoginForAJwtAssignsNoSimpleToken) {
  EnableWithAlice();
  EXPECT_EQ(store_->Login("root", "", 8).value_or("failed"), "");
  EXPECT_FALSE(store_->UseSimpleToken(".7"));
}

TEST_F(AuthStoreTest, DamageIsNotReadAsAuthOff) {
  backend_->Put(Bucket::kAuth, "authEnabled", "\x03");
  EXPECT_TRUE(absl::IsDataLoss(store_->Load()));
  backend_->Put(Bucket::kAuth, "authEnabled", "\x01");
  backend_->Put(Bucket::kAuthUsers, "alice", "\x0a\x09");
  EXPECT_TRUE(absl::IsDataLoss(store_->Load()));
}

TEST(TokenTable, DropsTheOldestWhenFull) {
  TokenTable table(160);
  for (int i = 1; i <= 1000; ++i) table.Add(std::to_string(i), {}, seconds(0), seconds(i));
  int kept = 0;
  for (int i = 1; i <= 1000; ++i) kept += table.Find(std::to_string(i), seconds(0)) ? 1 : 0;
  EXPECT_LE(kept, 160);
  EXPECT_TRUE(table.Find("1000", seconds(0)));
}

}  // namespace
}  // namespace auth
