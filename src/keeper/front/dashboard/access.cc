#include "dashboard/access.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/sha256.h"
#include "base/status.h"
#include "net/http.h"
#include "text/escape.h"
#include "text/hosts.h"
#include "vault/crypto.h"
#include "vault/key_text.h"
#include "vault/secret.h"

namespace dashboard {
namespace {

using vault::Trimmed;

constexpr size_t kTokenBytesMin = 16;
constexpr size_t kTokenBytesMax = 256;
constexpr std::string_view kTokenAlphabet =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~+/=";

// In a time that tells neither where they differ nor how long the secret is.
bool SameSecret(std::string_view a, std::string_view b) {
  return vault::EqualInConstantTime(base::Sha256(a), base::Sha256(b));
}

// The name differs with the token, so that dashboards on two ports keep their own cookies.
std::string CookieOf(const std::string& token) {
  const std::string hex = base::DigestToHex(vault::HmacSha256(vault::AsBytes(token), "web files"));
  return fmt::format("engram_keeper_{}={}", hex.substr(0, 8), hex.substr(8));
}

}  // namespace

absl::StatusOr<std::string> ReadToken(base::Files& files, const std::string& path) {
  ASSIGN_OR_RETURN(const vault::Secret secret, vault::ReadSecret(files, {.file = path}));
  std::string token(Trimmed(vault::AsUtf8(secret.view()).view()));
  if (token.size() < kTokenBytesMin || token.size() > kTokenBytesMax ||
      token.find_first_not_of(kTokenAlphabet) != std::string::npos) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "{}: a token is one word of {} to {} letters, digits and -._~+/=; "
                            "`openssl rand -hex 32` prints one",
                            path, kTokenBytesMin, kTokenBytesMax);
  }
  return token;
}

std::string NewToken(base::Random& random) {
  return fmt::format("{:016x}{:016x}{:016x}", random.Next(), random.Next(), random.Next());
}

Access::Access(std::string token, std::vector<std::string> hosts)
    : token_(std::move(token)), hosts_(std::move(hosts)), cookie_(CookieOf(token_)) {}

Refusal Access::Screen(const RequestHead& head) const {
  if (!text::IsOwnHost(head.host, hosts_)) {
    return {403, fmt::format("the host name \"{}\" is not allowed: add it to `dashboard.hosts`, or "
                             "give `ui` --host",
                             text::Escape(head.host.substr(0, 255)))};
  }
  if (!text::IsOwnOrigin(head.origin, head.host)) {
    return {403, "requests from another origin are not allowed"};
  }
  if (head.method != "GET" && head.method != "HEAD") {
    return {405, "the dashboard is read-only: use GET"};
  }
  return {};
}

Refusal Access::AuthorizeApi(const RequestHead& head) const {
  if (!head.fetch_site.empty() && head.fetch_site != "same-origin" && head.fetch_site != "none") {
    return {403, "requests from another origin are not allowed"};
  }
  if (HasBearerToken(head)) return {};
  return {401, "the token is missing or wrong: send it as `Authorization: Bearer TOKEN`"};
}

bool Access::MayLoadFiles(const RequestHead& head) const {
  for (std::string_view rest = head.cookies; !rest.empty();) {
    const size_t end = std::min(rest.find(';'), rest.size());
    if (SameSecret(Trimmed(rest.substr(0, end)), cookie_)) return true;
    rest.remove_prefix(std::min(end + 1, rest.size()));
  }
  return HasBearerToken(head);
}

bool Access::IsToken(std::string_view given) const { return SameSecret(Trimmed(given), token_); }

bool Access::HasBearerToken(const RequestHead& head) const {
  constexpr std::string_view kScheme = "Bearer ";
  return net::EqualsIgnoringCase(head.authorization.substr(0, kScheme.size()), kScheme) &&
         IsToken(head.authorization.substr(kScheme.size()));
}

}  // namespace dashboard
