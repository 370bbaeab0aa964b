// Arbitrary bytes as a token, and as the header and claims of a correctly signed one, split at the
// first line feed. No token is accepted unsigned or under two keys. Also as stored users and roles.
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "auth/jwt.h"
#include "auth/records.h"
#include "auth/simple_token.h"
#include "base/base64.h"
#include "base/check.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view input(reinterpret_cast<const char*>(data), size);
  constexpr std::chrono::seconds kNow(1000);
  const auth::Signer signer = auth::Signer::Create("HS256", {.private_key = "secret"}).value();
  const auth::Jwt jwt(signer, std::chrono::seconds(60));

  const auth::Jwt other(auth::Signer::Create("HS512", {.private_key = "other"}).value(), {});
  CHECK(!(jwt.Verify(input, kNow) && other.Verify(input, kNow)));
  if (const auto index = auth::EntryIndexOfSimpleToken(input))
    CHECK(auth::EntryIndexOfSimpleToken(auth::SimpleToken("prefix", *index)) == index);
  for (const base::Base64Form form : {base::Base64Form(), base::kBase64Jwt})
    CHECK(base::DecodeBase64(base::EncodeBase64(input, form), form) == input);
  if (const auto user = auth::DecodeUser(input)) CHECK(auth::DecodeUser(auth::EncodeUser(*user)));
  if (const auto role = auth::DecodeRole(input)) CHECK(auth::DecodeRole(auth::EncodeRole(*role)));

  const std::string_view header = input.substr(0, input.find('\n'));
  const std::string text = base::EncodeBase64(header, base::kBase64Jwt) + "." +
                           base::EncodeBase64(input.substr(header.size()), base::kBase64Jwt);
  const std::string token =
      text + "." + base::EncodeBase64(signer.Sign(text).value(), base::kBase64Jwt);
  CHECK(!other.Verify(token, kNow));
  CHECK(!jwt.Verify(text + ".", kNow));
  const auto who = jwt.Verify(token, kNow);
  const auto cached = jwt.Verify(token, kNow);
  CHECK(who.has_value() == cached.has_value());
  if (who && cached) CHECK(who->user == cached->user && who->revision == cached->revision);
  return 0;
}
