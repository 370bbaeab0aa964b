#include "config/kit.h"

#include <string>

#include "base/testing.h"
#include "vault/signing.h"

namespace config {
namespace {

Kit SampleKit() {
  base::SeededRandom random(1);
  const std::string signer = vault::SigningKey::Generate(random).verifying_key().ToString();
  return {
      .clusters = {{.name = "prod",
                    .stores = {{.location = "/mnt/b\xc3\xa4"
                                            "ck  ups/100%41\n "},
                               {.location = "s3://bucket/site", .options = {"region=eu-west-1"}}},
                    .signers = {signer}},
                   {.name = "search", .stores = {{.location = "s3://bucket/other"}}}},
      .identities = {vault::Identity::Generate(random)},
      .signing = vault::SigningKey::Generate(random)};
}

std::string SampleKitWith(std::string_view from, std::string_view to) {
  std::string text(KitText(SampleKit()).view());
  for (size_t at = 0; (at = text.find(from, at)) != std::string::npos; at += to.size()) {
    text.replace(at, from.size(), to);
  }
  return text;
}

TEST(Kit, SurvivesEditorsAndPasswordManagers) {
  const Kit wanted = SampleKit();
  for (const std::string& text :
       {SampleKitWith("\n", "\n"), "\xef\xbb\xbf" + SampleKitWith("\n", "\r\n"),
        SampleKitWith("\n", " \t\n\n  "), SampleKitWith(" ", "\xc2\xa0"),
        SampleKitWith(" ", "  ")}) {
    ASSERT_OK_AND_ASSIGN(const Kit kit, ParseKit(text));
    EXPECT_EQ(kit.clusters, wanted.clusters);
    EXPECT_EQ(kit.Signer(), wanted.Signer());
    EXPECT_EQ(KitText(kit).view(), KitText(wanted).view());
    ASSERT_OK_AND_ASSIGN(const auto identities, vault::ParseIdentities(text));
    EXPECT_EQ(identities.front().recipient(), wanted.identities.front().recipient());
  }
}

TEST(Kit, IsRefusedWhereverItIsCut) {
  const std::string text(KitText(SampleKit()).view());
  for (size_t size = 0; size + 1 < text.size(); ++size) {
    EXPECT_THAT(ParseKit(text.substr(0, size)).status(),
                base::StatusIs(absl::StatusCode::kInvalidArgument,
                               testing::HasSubstr("copy all of the kit again")));
  }
}

TEST(Kit, RefusesWhatWouldBeMisreadAndQuotesNoKey) {
  const std::string key(SampleKit().identities.front().ToSecret().view());
  const std::string whole(KitText(SampleKit()).view());
  for (const std::string& text :
       {SampleKitWith(key, ""), SampleKitWith("\n", " "), SampleKitWith("/site", "/" + key),
        SampleKitWith("store: s3", "stor: s3"), SampleKitWith("region=", "credentials_command="),
        SampleKitWith("/site", "/si\nte"), SampleKitWith("cluster: search", "cluster: prod"),
        SampleKitWith("# signing-key", "#\n# key"), SampleKitWith("# kit-signer", "# signer"),
        whole + whole, whole + "# store: /late\n"}) {
    EXPECT_THAT(ParseKit(text).status(),
                base::StatusIs(absl::StatusCode::kInvalidArgument,
                               testing::Not(testing::HasSubstr(key.substr(20, 8)))));
  }
}

}  // namespace
}  // namespace config
