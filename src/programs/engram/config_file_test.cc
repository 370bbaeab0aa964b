// Configuration files as people save them. tests/integration/programs/test_config_file.py compares
// with etcd.
#include <fmt/format.h>

#include <string>
#include <string_view>

#include "base/status.h"
#include "base/testing.h"
#include "flags.h"
#include "yaml_document.h"

namespace engram {
namespace {

Config LoadedFrom(std::string_view text) {
  Config config;
  EXPECT_OK(LoadConfigFile(text, &config)) << text;
  return config;
}

std::string LoadErrorOf(std::string_view text) {
  Config config;
  return std::string(base::Message(LoadConfigFile(text, &config)));
}

std::string AsUtf16(std::string_view ascii, bool big_endian) {
  std::string text = big_endian ? "\xfe\xff" : "\xff\xfe";
  for (const char c : ascii) text += big_endian ? std::string{'\0', c} : std::string{c, '\0'};
  return text;
}

TEST(ConfigFileForms, AnyLineEndAndEncodingGivesTheSame) {
  for (const std::string_view end : {"\n", "\r\n", "\r"}) {
    const std::string text = fmt::format(
        "# comment{0}name:\tn1\t# comment{0}peer-transport-security:{0}  cert-file: c.pem{0}", end);
    for (const std::string& saved :
         {text, "\xef\xbb\xbf" + text, AsUtf16(text, false), AsUtf16(text, true)}) {
      const Config config = LoadedFrom(saved);
      EXPECT_EQ(config.name, "n1");
      EXPECT_EQ(config.peer_tls.cert_file, "c.pem");
      EXPECT_THAT(config.file_warnings, testing::IsEmpty());
    }
  }
}

TEST(ConfigFileForms, Latin1IsAcceptedInCommentsOnly) {
  EXPECT_EQ(LoadedFrom("# M\xfcnchen\nname: 'n1' # K\xf6ln\n").name, "n1");
  EXPECT_THAT(LoadErrorOf("# x\nname: K\xf6ln"), testing::HasSubstr("save the file as UTF-8"));
  EXPECT_THAT(LoadErrorOf("name: 'a # K\xf6ln'"), testing::HasSubstr("save the file as UTF-8"));
}

TEST(ConfigFileForms, TheLastOfTwoKeysWinsWithAWarning) {
  const Config config = LoadedFrom(
      "name: a\nname: b\n"
      "peer-transport-security: {cert-file: c}\npeer-transport-security: {key-file: k}\n");
  EXPECT_EQ(config.name, "b");
  EXPECT_EQ(config.peer_tls.cert_file, "");
  EXPECT_EQ(config.peer_tls.key_file, "k");
  EXPECT_THAT(config.file_warnings,
              testing::ElementsAre(testing::StartsWith("line 2: \"name\" is given again"),
                                   testing::StartsWith("line 4: ")));
}

TEST(ConfigFileForms, WholeNumbersHaveManySpellings) {
  for (const std::string_view text : {"8e9", "8.0E+9", "+8000000000.", "8_000__000_000", ".8e10",
                                      "0x1DCD65000", "073465450000", "!!int '8000000000'"}) {
    EXPECT_EQ(LoadedFrom(fmt::format("quota-backend-bytes: {}", text)).quota_backend_bytes,
              8'000'000'000);
  }
  EXPECT_EQ(LoadedFrom("corrupt-check-time: 1.5e9").corrupt_check_time,
            std::chrono::milliseconds(1500));
  for (const std::string_view text :
       {"1.5", "1e19", "1e999", ".inf", "nan", "8GB", "1,000", "+-1"}) {
    EXPECT_THAT(LoadErrorOf(fmt::format("\nquota-backend-bytes: {}", text)),
                testing::EndsWith("quota-backend-bytes of type int64 (line 2)"));
  }
}

TEST(ConfigFileForms, SectionsCanBeSharedAndMerged) {
  const Config config = LoadedFrom(
      "client-transport-security: &tls {cert-file: c, key-file: k, allowed-cn: ['a, b']}\n"
      "peer-transport-security: {<<: *tls, key-file: peer}\n");
  EXPECT_EQ(config.peer_tls.cert_file, "c");
  EXPECT_EQ(config.peer_tls.key_file, "peer");
  EXPECT_THAT(config.peer_tls.allowed_cn, testing::ElementsAre("a, b"));
}

TEST(ConfigFileForms, ARestrictionIsNeverDropped) {
  EXPECT_THAT(LoadedFrom("client-transport-security: {allowed-cn: a}").client_tls.allowed_cn,
              testing::ElementsAre("a"));
  EXPECT_THAT(LoadErrorOf("client-transport-security: {allowed-cn: {a: b}}"),
              testing::HasSubstr("cannot unmarshal object"));
}

TEST(ConfigFileForms, WhatHasNoEffectIsReported) {
  EXPECT_THAT(LoadedFrom("name: a\ndata_dir: /d\n---\nwal-dir: /w").file_warnings,
              testing::ElementsAre(testing::StartsWith("line 3: the first YAML document ends"),
                                   "line 2: unknown key \"data_dir\" is ignored"));
  EXPECT_THAT(LoadedFrom("# name: a").file_warnings,
              testing::ElementsAre(testing::StartsWith("nothing is set")));
}

TEST(ConfigFileForms, BadTextIsRefusedWithItsPlace) {
  EXPECT_THAT(LoadErrorOf("peer-transport-security:\n\tcert-file: c"),
              testing::HasSubstr("line 2: found character that cannot start any token"));
  EXPECT_THAT(LoadErrorOf(AsUtf16("name: a", false).substr(2)), testing::HasSubstr("at byte 1"));
  EXPECT_THAT(LoadErrorOf("a: &a [*a]"), testing::HasSubstr("line 1: unknown anchor 'a'"));
  EXPECT_THAT(LoadErrorOf(std::string(5000, '[')), testing::HasSubstr("levels deep"));
  EXPECT_THAT(LoadErrorOf(std::string(kYamlBytesMax + 1, '#')), testing::HasSubstr("the limit is"));
}

}  // namespace
}  // namespace engram
