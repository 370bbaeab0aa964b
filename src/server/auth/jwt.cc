#include "auth/jwt.h"

#include <algorithm>
#include <chrono>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/base64.h"
#include "base/log.h"
#include "base/status.h"

namespace auth {
namespace {

constexpr size_t kCachedTokensMax = 16384;
constexpr size_t kCachedTokenBytesMax = 2048;

struct Claims {
  Identity identity;
  base::Duration not_before{};
  base::Duration expiry{};
};

// Anything but an object if the part is malformed.
nlohmann::json ParsePart(std::string_view part) {
  return nlohmann::json::parse(base::DecodeBase64(part, base::kBase64Jwt).value_or(""), nullptr,
                               /*allow_exceptions=*/false);
}

// `absent` for a claim that is missing or 0, as in etcd; nullopt for one that is no number.
std::optional<base::Duration> TimeClaim(const nlohmann::json& claims, const char* name,
                                        base::Duration absent) {
  const auto it = claims.find(name);
  if (it == claims.end()) return absent;
  if (!it->is_number()) return std::nullopt;
  const auto seconds = it->get<double>();
  if (seconds == 0) return absent;
  constexpr double kSecondsMax = 9e9;  // what a Duration holds
  return std::chrono::seconds(static_cast<int64_t>(std::clamp(seconds, 0.0, kSecondsMax)));
}

std::optional<Claims> ParseClaims(std::string_view part) {
  const nlohmann::json claims = ParsePart(part);
  if (!claims.is_object()) return std::nullopt;
  const auto user = claims.find("username");
  const auto revision = claims.find("revision");
  if (user == claims.end() || !user->is_string()) return std::nullopt;
  if (revision == claims.end() || !revision->is_number()) return std::nullopt;
  const auto number = revision->get<double>();
  if (number < 0 || number >= 0x1p64) return std::nullopt;
  const auto not_before = TimeClaim(claims, "nbf", base::Duration::min());
  const auto expiry = TimeClaim(claims, "exp", base::Duration::max());
  if (!not_before || !expiry) return std::nullopt;
  return Claims{
      .identity = {.user = user->get<std::string>(), .revision = static_cast<uint64_t>(number)},
      .not_before = *not_before,
      .expiry = *expiry};
}

bool NamesAlgorithm(std::string_view part, std::string_view algorithm) {
  const nlohmann::json header = ParsePart(part);
  const auto it = header.find("alg");
  return it != header.end() && it->is_string() && it->get<std::string>() == algorithm;
}

}  // namespace

Jwt::Jwt(Signer signer, base::Duration ttl)
    : signer_(std::move(signer)), ttl_(ttl), verified_(kCachedTokensMax) {}

absl::StatusOr<std::string> Jwt::Issue(const Identity& who, base::Duration now) const {
  // In milliseconds, so that the longest TTL cannot overflow.
  using std::chrono::floor;
  const auto expiry = floor<std::chrono::seconds>(floor<std::chrono::milliseconds>(now) +
                                                  floor<std::chrono::milliseconds>(ttl_));
  const std::string header = fmt::format(R"({{"alg":"{}","typ":"JWT"}})", signer_.algorithm());
  const std::string claims = fmt::format(R"({{"exp":{},"revision":{},"username":{}}})",
                                         expiry.count(), who.revision, base::JsonString(who.user));
  const std::string text = base::EncodeBase64(header, base::kBase64Jwt) + "." +
                           base::EncodeBase64(claims, base::kBase64Jwt);
  ASSIGN_OR_RETURN(const std::string signature, signer_.Sign(text));
  return text + "." + base::EncodeBase64(signature, base::kBase64Jwt);
}

std::optional<Identity> Jwt::Verify(std::string_view token, base::Duration now) const {
  if (auto known = FindVerified(token, now)) return known;
  if (token.size() > kJwtBytesMax || std::count(token.begin(), token.end(), '.') != 2)
    return std::nullopt;

  // The signature comes first, by the configured algorithm: JSON from strangers is never parsed.
  const std::string_view text = token.substr(0, token.rfind('.'));
  const auto signature = base::DecodeBase64(token.substr(text.size() + 1), base::kBase64Jwt);
  if (!signature || !signer_.Verify(text, *signature)) return std::nullopt;

  const size_t dot = text.find('.');
  if (!NamesAlgorithm(text.substr(0, dot), signer_.algorithm())) return std::nullopt;
  auto claims = ParseClaims(text.substr(dot + 1));
  if (!claims || now < claims->not_before || now >= claims->expiry) return std::nullopt;
  if (token.size() <= kCachedTokenBytesMax)
    verified_.Add(token, claims->identity, now, claims->expiry);
  return std::move(claims->identity);
}

}  // namespace auth
