#include "vault/key_text.h"

#include <string>
#include <vector>

#include "base/random.h"
#include "base/testing.h"
#include "vault/age_keys.h"
#include "vault/signing.h"
#include "vault/test_age.h"

namespace vault {
namespace {

// The same file as several editors and shells would have saved it.
std::vector<std::string> SavedForms(std::string_view text) {
  const auto each_line = [&](std::string_view before, std::string_view after) {
    std::string out;
    for (std::string_view rest = text; !rest.empty();) {
      out.append(before).append(TakeLine(&rest)).append(after);
    }
    return out;
  };
  std::string little = "\xff\xfe", big = "\xfe\xff";
  for (const char c : each_line("", "\r\n")) {
    little += {c, '\0'};
    big += {'\0', c};
  }
  return {"\xef\xbb\xbf" + std::string(text),
          each_line("", "\r\n"),
          each_line("", "\r"),
          each_line("", " \t\n\n"),
          each_line("  ", "\xc2\xa0\n"),
          each_line("\"", "\"\n"),
          each_line("'", "' \r\n"),
          little,
          big};
}

TEST(KeyFiles, IdentitiesAreReadHoweverTheyWereSaved) {
  const Identity identity = TestIdentity(3);
  for (const std::string& text :
       SavedForms(fmt::format("# public key: x\n{}\n", identity.ToSecret().view()))) {
    ASSERT_OK_AND_ASSIGN(const std::vector<Identity> read, ParseIdentities(text));
    ASSERT_EQ(read.size(), 1U);
    EXPECT_EQ(read[0].recipient(), identity.recipient());
  }
}

TEST(KeyFiles, SigningKeysAreReadHoweverTheyWereSaved) {
  base::SeededRandom random(3);
  const SigningKey key = SigningKey::Generate(random);
  for (const std::string& text : SavedForms(key.ToSecret().view())) {
    ASSERT_OK_AND_ASSIGN(const SigningKey read, SigningKey::Parse(text));
    EXPECT_EQ(read.verifying_key(), key.verifying_key());
  }
}

TEST(KeyFiles, SshAndPluginKeysArePassedOver) {
  const std::string foreign =
      "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaA==\n-----END OPENSSH PRIVATE KEY-----\n"
      "ssh-ed25519 AAAAC3Nz me@host\nAGE-PLUGIN-YUBIKEY-1QQQQ\nAGE-SECRET-KEY-PQ-1QQQQ\n";
  const Identity identity = TestIdentity(4);
  const std::string own = fmt::format("{}\n", identity.ToSecret().view());
  for (const std::string& text : {foreign + own, own + foreign}) {
    ASSERT_OK_AND_ASSIGN(const std::vector<Identity> read, ParseIdentities(text));
    ASSERT_EQ(read.size(), 1U);
    EXPECT_EQ(read[0].recipient(), identity.recipient());
  }
  EXPECT_THAT(ParseIdentities(foreign), base::StatusIs(absl::StatusCode::kInvalidArgument,
                                                       testing::HasSubstr("SSH, plugin")));
}

TEST(AsUtf8, DecodesEveryLength) {
  EXPECT_EQ(AsUtf8(std::string_view("\xff\xfe\x61\0\xe9\0\xac\x20\x3d\xd8\0\xde", 12)).view(),
            "a\xc3\xa9\xe2\x82\xac\xf0\x9f\x98\x80");
}

}  // namespace
}  // namespace vault
