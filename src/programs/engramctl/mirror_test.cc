#include "mirror.h"

#include <gtest/gtest.h>

#include "proto/kv.pb.h"

namespace engramctl {
namespace {

TEST(MirrorPosition, KeepsItsDigestOrHasNone) {
  MirrorPosition position;
  ASSERT_TRUE(ParsePosition("a1 5 \"k\"", &position));
  EXPECT_EQ(position.revision, 5);
  EXPECT_EQ(position.digest, std::nullopt);

  const std::string text = "a1 5 \"a\\nb\"\nffffffffffffffff";
  ASSERT_TRUE(ParsePosition(text, &position));
  EXPECT_EQ(position.prefix, "a\nb");
  EXPECT_EQ(FormatPosition(position), text);
}

TEST(KeysDigest, DependsOnlyOnThePresentKeys) {
  KeysDigest keys;
  const auto put = [&](const char* key, const char* value, int64_t revision) {
    mvccpb::KeyValue kv;
    kv.set_key(key);
    kv.set_value(value);
    kv.set_mod_revision(revision);
    keys.Put(kv);
  };
  put("k", "old", 2);
  put("gone", "v", 3);
  put("k", "v", 4);
  keys.Delete("gone");
  keys.Delete("unknown");
  EXPECT_EQ(keys.value(), 0xb18cadb843dc4b05U);  // printf '4 1 kv' | sha256sum
}

}  // namespace
}  // namespace engramctl
