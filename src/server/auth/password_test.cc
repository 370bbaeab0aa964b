#include "auth/password.h"

#include "auth/errors.h"
#include "base/testing.h"

namespace auth {
namespace {

TEST(Password, MatchesAHashThatEtcdStored) {
  constexpr std::string_view kHash = "$2a$10$GmBExwwnIZsTPYtBL7Xu2eCKl.Logp4YBf3xlmyQbAn/A3Fv6wmH2";
  EXPECT_TRUE(PasswordMatches("alicepw", kHash));
  EXPECT_FALSE(PasswordMatches("alicepW", kHash));
  EXPECT_FALSE(PasswordMatches("alicepw", kHash.substr(0, kHash.size() - 1)));
}

TEST(Password, IsHashedWithASaltInEtcdsForm) {
  for (const std::string& password : {std::string(), std::string("pä55"), std::string(72, 'x')}) {
    ASSERT_OK_AND_ASSIGN(const std::string hash, HashPassword(password, 4));
    EXPECT_THAT(hash, testing::MatchesRegex(R"(\$2a\$04\$.{53})"));
    EXPECT_TRUE(PasswordMatches(password, hash));
    EXPECT_FALSE(PasswordMatches("y" + password, hash));
    EXPECT_NE(HashPassword(password, 4).value_or(hash), hash);
  }
  EXPECT_EQ(HashPassword(std::string(73, 'x'), 4).status(), PasswordTooLongError());
}

TEST(Password, IsNotCutAtANulByte) {
  const std::string with_nul("ab\0cd", 5);
  EXPECT_EQ(HashPassword(with_nul, 4).status(), PasswordHasNulError());
  ASSERT_OK_AND_ASSIGN(const std::string hash, HashPassword("ab", 4));
  EXPECT_FALSE(PasswordMatches(with_nul, hash));
}

TEST(Password, NothingMatchesWhatIsNoBcryptHash) {
  for (const std::string& hash : {std::string(), std::string("*0"), "$2a$" + std::string(56, '*'),
                                  "$2a$99$" + std::string(53, 'a'), "$1$" + std::string(57, 'a')}) {
    EXPECT_FALSE(PasswordMatches("", hash)) << hash;
  }
}

}  // namespace
}  // namespace auth
