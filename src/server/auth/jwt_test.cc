#include "auth/jwt.h"

#include "auth/options.h"
#include "base/base64.h"
#include "base/files.h"
#include "base/testing.h"
#include "support/memory_files.h"

namespace auth {
namespace {

constexpr std::chrono::seconds kNow(1000);
constexpr std::string_view kHeader = R"({"alg":"HS256","typ":"JWT"})";

Signer HmacSigner(const std::string& secret = "secret") {
  return Signer::Create("HS256", {.private_key = secret}).value();
}

std::string Signed(std::string_view header, std::string_view claims,
                   const Signer& signer = HmacSigner()) {
  const std::string text = base::EncodeBase64(header, base::kBase64Jwt) + "." +
                           base::EncodeBase64(claims, base::kBase64Jwt);
  return text + "." + base::EncodeBase64(signer.Sign(text).value(), base::kBase64Jwt);
}

TEST(Jwt, HasEtcdsClaimsAndExpiresAlsoWhenCached) {
  const Jwt jwt(HmacSigner(), std::chrono::seconds(5));
  ASSERT_OK_AND_ASSIGN(const std::string token, jwt.Issue({.user = "a\"", .revision = 7}, kNow));
  EXPECT_EQ(token, Signed(kHeader, R"({"exp":1005,"revision":7,"username":"a\""})"));
  for (const int later : {0, 4}) {
    const Identity who = jwt.Verify(token, kNow + std::chrono::seconds(later)).value_or(Identity());
    EXPECT_EQ(who.user, "a\"");
    EXPECT_EQ(who.revision, 7U);
  }
  EXPECT_FALSE(jwt.Verify(token, kNow + std::chrono::seconds(5)));
}

TEST(Jwt, RefusesMissingAndMistypedClaims) {
  const Jwt jwt(HmacSigner(), std::chrono::seconds(5));
  EXPECT_TRUE(jwt.Verify(Signed(kHeader, R"({"username":"a","revision":1})"), kNow));
  for (const char* claims :
       {"", "[]", "null", "{}", R"({"username":"a"})", R"({"revision":1})",
        R"({"username":1,"revision":1})", R"({"username":"a","revision":"1"})",
        R"({"username":"a","revision":-1})", R"({"username":"a","revision":1e30})",
        R"({"username":"a","revision":1,"exp":"never"})",
        R"({"username":"a","revision":1,"exp":-1})",
        R"({"username":"a","revision":1,"nbf":1001})"}) {
    EXPECT_FALSE(jwt.Verify(Signed(kHeader, claims), kNow)) << claims;
  }
}

TEST(Jwt, RefusesOtherKeysAlgorithmsAndShapes) {
  const Jwt jwt(HmacSigner(), std::chrono::seconds(5));
  constexpr std::string_view kClaims = R"({"username":"root","revision":1})";
  const std::string good = Signed(kHeader, kClaims);
  ASSERT_TRUE(jwt.Verify(good, kNow));
  const std::string none = Signed(R"({"alg":"none"})", kClaims);
  for (const std::string& token :
       {Signed(kHeader, kClaims, HmacSigner("other")), none, none.substr(0, none.rfind('.') + 1),
        Signed("[]", kClaims), good.substr(0, good.rfind('.')), good.substr(0, good.size() - 4),
        good + ".", good + "=", std::string(), std::string("..")}) {
    EXPECT_FALSE(jwt.Verify(token, kNow)) << token;
  }
}

TEST(TokenFlag, SaysWhatIsWrong) {
  test_support::MemoryFiles files;
  ASSERT_OK(base::WriteFileAtomically(files, "/key", "not PEM", 0600));
  std::vector<std::string> ignored;
  const std::pair<const char*, const char*> cases[] = {
      {"other", "unknown token type"},
      {"jwt", "sign-method must be"},
      {"jwt,sign-method=none", "sign-method must be"},
      {"jwt,sign-method", "NAME=VALUE"},
      {"jwt,ttl=1s,ttl=2s", "given twice"},
      {"jwt,sign-method=HS256,priv-key=/key,ttl=5", "not a duration"},
      {"jwt,sign-method=HS256,pub-key=/key", "missing key data"},
      {"jwt,sign-method=ES256", "missing key data"},
      {"jwt,sign-method=RS256,priv-key=/absent", "priv-key"},
      {"jwt,sign-method=RS256,priv-key=/key", "priv-key is not"},
      {"jwt,sign-method=RS256,pub-key=/key", "pub-key is not"}};
  for (const auto& [flag, reason] : cases) {
    EXPECT_THAT(std::string(base::Message(ParseTokenFlag(flag, files, &ignored).status())),
                testing::HasSubstr(reason));
  }
  EXPECT_OK(ParseTokenFlag("jwt,sign-method=HS256,priv-key=/key,color=red", files, &ignored));
  EXPECT_THAT(ignored, testing::ElementsAre("color"));
}

}  // namespace
}  // namespace auth
