#include "vault/join_token.h"

#include "base/testing.h"

namespace vault {
namespace {

SharedKeys NewSharedKeys() {
  return {Identity::Generate(base::SystemRandom()), SigningKey::Generate(base::SystemRandom())};
}

TEST(JoinTokenTest, OpensOnlyWithTheNodesSecret) {
  const SharedKeys keys = NewSharedKeys();
  const std::string token = SealJoinToken(keys, "sa.key\n", base::SystemRandom());
  ASSERT_OK_AND_ASSIGN(const SharedKeys opened, OpenJoinToken(token, "sa.key"));
  EXPECT_EQ(opened.identity.recipient(), keys.identity.recipient());
  EXPECT_EQ(opened.signing.verifying_key(), keys.signing.verifying_key());
  EXPECT_TRUE(absl::IsPermissionDenied(OpenJoinToken(token, "another").status()));
  EXPECT_NE(token, SealJoinToken(keys, "sa.key", base::SystemRandom()));
}

TEST(JoinTokenTest, NoShortenedOrChangedTokenOpens) {
  const std::string token = SealJoinToken(NewSharedKeys(), "sa.key", base::SystemRandom());
  for (size_t at = 0; at < token.size(); ++at) {
    EXPECT_FALSE(OpenJoinToken(token.substr(0, at), "sa.key").ok()) << at;
    std::string changed = token;
    changed[at] = changed[at] == 'A' ? 'B' : 'A';
    EXPECT_FALSE(OpenJoinToken(changed, "sa.key").ok()) << at;
  }
}

}  // namespace
}  // namespace vault
