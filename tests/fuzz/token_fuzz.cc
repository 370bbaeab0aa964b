// Arbitrary bytes as a token, and as the header and claims of a correctly signed one, split at the
// first line feed. No token is accepted unsigned or under two keys. Also as stored users and roles.
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "auth/base64.h"
#include "auth/jwt.h"
#include "auth/records.h"
#include "auth/simple_token.h"
#include "base/check.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using auth::Base64;
  const std::string_view input(reinterpret_cast<const char*>(data), size);
  constexpr std::chrono::seconds kNow(1000);
  const auth::Signer signer = auth::Signer::Create("HS256", {.private_key = "secret"}).value();
  const auth::Jwt jwt(signer, std::chrono::seconds(60));

  const auth::Jwt other(auth::Signer::Create("HS512", {.private_key = "other"}).value(), {});
  CHECK(!(jwt.Verify(input, kNow) && other.Verify(input, kNow)));
  if (const auto index = auth::EntryIndexOfSimpleToken(input))
    CHECK(auth::EntryIndexOfSimpleToken(auth::SimpleToken("prefix", *index)) == index);
  for (const Base64 form : {Base64::kStandard, Base64::kUrl})
    CHECK(auth::DecodeBase64(form, auth::EncodeBase64(form, input)) == input);
  if (const auto user = auth::DecodeUser(input)) CHECK(auth::DecodeUser(auth::EncodeUser(*user)));
  if (const auto role = auth::DecodeRole(input)) CHECK(auth::DecodeRole(auth::EncodeRole(*role)));

  const std::string_view header = input.substr(0, input.find('\n'));
  const std::string text = auth::EncodeBase64(Base64::kUrl, header) + "." +
                           auth::EncodeBase64(Base64::kUrl, input.substr(header.size()));
  const std::string token =
      text + "." + auth::EncodeBase64(Base64::kUrl, signer.Sign(text).value());
  CHECK(!other.Verify(token, kNow));
  CHECK(!jwt.Verify(text + ".", kNow));
  const auto who = jwt.Verify(token, kNow);
  const auto cached = jwt.Verify(token, kNow);
  CHECK(who.has_value() == cached.has_value());
  if (who && cached) CHECK(who->user == cached->user && who->revision == cached->revision);
  return 0;
}
