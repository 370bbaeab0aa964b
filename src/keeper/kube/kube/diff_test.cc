// What people are shown: YAML, differences, and Secrets without their data.
#include "kube/diff.h"

#include "base/testing.h"
#include "kube/object.h"
#include "kube/secrets.h"
#include "kube/yaml_text.h"
#include "text/escape.h"
#include "yaml/yaml.h"

namespace kube {
namespace {

TEST(ToYaml, QuotesWhatWouldChangeItsType) {
  for (const char* text : {"", "no", "On", "null", "~", "1", "1e3", "0x1f", "1_000", "12:30", ".5",
                           "2026-01-02", "2026-01-02T03:04:05Z", "-", "a: b", "a #b", "=", "<<"}) {
    EXPECT_EQ(ToYaml(text), "\"" + std::string(text) + "\"\n");
  }
  EXPECT_EQ(ToYaml(nlohmann::json::parse(R"({"a":[{"b":"1Gi","c":[[1e30]]},{}],"d":"x\ny\n"})")),
            "a:\n- b: 1Gi\n  c:\n  - - 1.0e+30\n- {}\nd: |\n  x\n  y\n");
}

TEST(ToYaml, AnyTextReadsBackAndIsSafeOnATerminal) {
  for (const std::string& text : std::vector<std::string>{
           "\x1b[2J", "a\r\nb", " a\nb", "a\n\n", "a\n\n b", "a\n ", "\n", "a\tb", "\xe2\x80\xae",
           "a\n\xe2\x80\xa8", "<b>&", "---\n...\n", std::string(2000, 'k')}) {
    const std::string printed = ToYaml({{"list", {nlohmann::json::object({{text, text}})}}});
    EXPECT_EQ(text::EscapeLines(printed), printed);
    ASSERT_OK_AND_ASSIGN(const auto documents, yaml::Parse(printed));
    EXPECT_EQ(documents.at(0).items.at(0).items.at(0).TextOf(text), text) << printed;
  }
}

TEST(Summary, LeadsWithTheSpecAndLeavesOutTheStatus) {
  const auto before = nlohmann::json::parse(R"({"metadata":{"resourceVersion":"1"},"status":{"a":1},
      "spec":{"containers":[{"name":"side"},{"name":"api","image":"api:1.41"}]}})");
  const auto after =
      nlohmann::json::parse(R"({"metadata":{"labels":{"a":"\u001b"}},"status":{"a":2},
      "spec":{"containers":[{"name":"api","image":"api:1.42"},{"name":"side"}]}})");
  EXPECT_EQ(Summary(Compare(before, after)), "image api:1.41 -> api:1.42, labels.a set to \\x1b");
  EXPECT_TRUE(Compare(before, before).empty());
}

TEST(UnifiedDiff, ShowsHunksWithContext) {
  nlohmann::json before;
  for (int i = 10; i < 30; ++i) before["k" + std::to_string(i)] = i;
  nlohmann::json after = before;
  after["k11"] = 0;
  after.erase("k28");
  EXPECT_EQ(UnifiedDiff(before, after),
            "@@ -1,5 +1,5 @@\n k10: 10\n-k11: 11\n+k11: 0\n k12: 12\n k13: 13\n k14: 14\n"
            "@@ -16,5 +16,4 @@\n k25: 25\n k26: 26\n k27: 27\n-k28: 28\n k29: 29\n");
  EXPECT_EQ(UnifiedDiff(nullptr, {{"a", 1}}), "@@ -0,0 +1,1 @@\n+a: 1\n");
  EXPECT_EQ(UnifiedDiff(before, before), "");
}

TEST(HideSecrets, HidesDataAndItsCopiesButShowsWhatChanged) {
  auto before = nlohmann::json::parse(R"({"apiVersion":"v1","kind":"Secret",
      "data":{"a":"aHVudGVyMg==","b":"c2FtZQ=="},"metadata":{"annotations":{"helm.sh/hook":"test",
      "note":"is hunter2","kubectl.kubernetes.io/last-applied-configuration":"{\"hunter2\"}"}}})");
  nlohmann::json after = before;
  after["data"]["a"] = "bmV3ZXI=";
  EXPECT_TRUE(HideSecrets(before, after));
  for (const char* secret : {"hunter2", "aHVudGVyMg", "bmV3ZXI", "c2FtZQ"}) {
    EXPECT_THAT(before.dump() + after.dump(), testing::Not(testing::HasSubstr(secret)));
  }
  EXPECT_EQ(after["metadata"]["annotations"]["helm.sh/hook"], "test");
  EXPECT_EQ(Summary(Compare(before, after)), "data.a changed");

  nlohmann::json config_map = {{"apiVersion", "v1"}, {"kind", "ConfigMap"}, {"data", {{"a", "b"}}}};
  EXPECT_FALSE(HideSecrets(config_map));
}

}  // namespace
}  // namespace kube
