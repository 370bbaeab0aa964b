#include "text/encryption_prefix.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace text {
namespace {

const std::string kK3sCbc = "k8s:enc:aescbc:v1:aescbckey-2026-12-10T22:54:38Z:";
const std::string kK3sBox = "k8s:enc:secretbox:v1:secretboxkey-2026-12-10T22:54:38+02:00:";

// 48 bytes of ciphertext that begin with `start`.
std::string Ciphertext(const std::string& start = "") {
  return start + std::string(48 - start.size(), '\x9c');
}

TEST(EncryptionPrefix, IsProviderVersionAndKey) {
  EXPECT_EQ(EncryptionPrefixOf("k8s:enc:aescbc:v1:key1:\x01\x02"), "k8s:enc:aescbc:v1:key1:");
  EXPECT_EQ(EncryptionPrefixOf("k8s:enc:kms:v2:plugin:bytes"), "k8s:enc:kms:v2:plugin:");
  EXPECT_EQ(EncryptionPrefixOf("k8s:enc:kms:v2:plugin:\n0a:b:"), "k8s:enc:kms:v2:plugin:");
  EXPECT_EQ(EncryptionPrefixOf("k8s:enc:aescbc:v1"), "");
  EXPECT_EQ(EncryptionPrefixOf("k8s:enc:aescbc:v1:" + std::string(300, 'k') + ":"), "");
  EXPECT_EQ(EncryptionPrefixOf("plain"), "");
}

TEST(EncryptionPrefix, ANameKeepsItsColons) {
  EXPECT_EQ(EncryptionPrefixOf(kK3sCbc + Ciphertext()), kK3sCbc);
  EXPECT_EQ(EncryptionPrefixOf(kK3sCbc + Ciphertext("x:y:")), kK3sCbc);
  EXPECT_EQ(EncryptionPrefixOf(kK3sBox + Ciphertext()), kK3sBox);
}

TEST(EncryptionPrefix, NoncesThatLookLikeTextAddNoKeys) {
  std::set<std::string> prefixes;
  for (const char* nonce : {"a:", "b:", "", "c:"}) {
    AddEncryptionPrefix("/registry/secrets/a/b", kK3sBox + Ciphertext(nonce), &prefixes);
  }
  AddEncryptionPrefix("/registry/secrets/a/b", kK3sCbc + Ciphertext(), &prefixes);
  AddEncryptionPrefix("/registry/secrets/a/b", "plain", &prefixes);
  EXPECT_THAT(prefixes, testing::ElementsAre(kK3sCbc, kK3sBox));
}

TEST(EncryptionPrefix, NoTextOfAnotherProgramsValueIsRecorded) {
  EXPECT_EQ(RecordedPrefixOf("/registry/a/b", "k8s:enc:user:hunter2:more:" + Ciphertext()), "");
  EXPECT_EQ(RecordedPrefixOf("/app", "k8s:enc:aesgcm:v1:hunter2:" + std::string(48, 'y')), "");
  // An API server may have any prefix.
  const std::string hidden = RecordedPrefixOf("/other/secrets/a/b", kK3sCbc + Ciphertext());
  EXPECT_EQ(hidden, HiddenPrefix(kK3sCbc));
  EXPECT_EQ(hidden.find("aescbckey"), std::string::npos);
  EXPECT_TRUE(NameSameKey(hidden, kK3sCbc));
  EXPECT_FALSE(NameSameKey(hidden, "k8s:enc:aescbc:v1:aescbckey-2026-12-10T22:55:38Z:"));
}

TEST(EncryptionPrefix, TheSetIsBounded) {
  std::set<std::string> prefixes;
  for (int i = 0; i < 300; ++i) {
    AddEncryptionPrefix("/registry/secrets/a/b", "k8s:enc:aesgcm:v1:k" + std::to_string(i) + ":",
                        &prefixes);
  }
  EXPECT_EQ(prefixes.size(), 256u);
}

TEST(EncryptionPrefix, KeysOfOneHourDifferButMatchARecordThatWasCut) {
  EXPECT_FALSE(NameSameKey(kK3sCbc, "k8s:enc:aescbc:v1:aescbckey-2026-12-10T22:55:38Z:"));
  EXPECT_FALSE(NameSameKey("k8s:enc:aescbc:v1:key1:", "k8s:enc:aescbc:v1:key10:"));
  EXPECT_TRUE(NameSameKey(kK3sCbc, "k8s:enc:aescbc:v1:aescbckey-2026-12-10T22:"));
  EXPECT_TRUE(NameSameKey(kK3sBox, EncryptionPrefixOf(kK3sBox + Ciphertext("a:"))));
}

}  // namespace
}  // namespace text
