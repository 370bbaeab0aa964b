#include "repair/voucher.h"

#include <openssl/crypto.h>

#include <chrono>

#include "base/random.h"
#include "base/status.h"
#include "base/urls.h"

namespace repair {
namespace {

constexpr std::string_view kVouchPath = "/engram/repair/vouch";
constexpr size_t kTokenDigits = 32;
constexpr int kVouched = 204;
constexpr base::Duration kVouchTimeout = std::chrono::seconds(5);
constexpr size_t kVouchBodyBytesMax = 4096;

absl::Status AskToVouch(const std::string& text, std::string_view token,
                        const net::HttpClientOptions& client, const net::Interrupt& interrupt) {
  ASSIGN_OR_RETURN(const base::Url url, base::ParseUrl(text));
  const net::HttpRequest request{.target = std::string(kVouchPath),
                                 .headers = {{std::string(kTokenHeader), std::string(token)}}};
  ASSIGN_OR_RETURN(
      const net::HttpAnswer response,
      net::FetchOnce(url, request, client, kVouchTimeout, kVouchBodyBytesMax, interrupt));
  if (response.head.status == kVouched) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kUnauthenticated, "HTTP {}", response.head.status);
}

}  // namespace

Voucher::Voucher()
    : token_(fmt::format("{:016x}{:016x}", base::SystemRandom().Next(),
                         base::SystemRandom().Next())) {}

void Voucher::OnRequest(std::shared_ptr<net::HttpExchange> exchange) {
  const std::string_view shown = exchange->header(kTokenHeader);
  if (exchange->path() == kVouchPath && shown.size() == token_.size() &&
      CRYPTO_memcmp(shown.data(), token_.data(), token_.size()) == 0) {
    return exchange->Respond(kVouched, "", "");
  }
  exchange->Respond(503, "text/plain; charset=utf-8", "the member is repairing its db\n");
}

absl::Status CheckToken(std::string_view token, const std::vector<std::string>& urls,
                        const net::HttpClientOptions& client, const net::Interrupt& interrupt) {
  if (token.size() != kTokenDigits ||
      token.find_first_not_of("0123456789abcdef") != std::string_view::npos) {
    return absl::UnauthenticatedError("malformed repair token");
  }
  std::string failures;
  for (const std::string& url : urls) {
    const absl::Status vouched = AskToVouch(url, token, client, interrupt);
    if (vouched.ok()) return absl::OkStatus();
    failures += fmt::format("; {}: {}", url, base::Message(vouched));
  }
  return base::MakeStatus(absl::StatusCode::kUnauthenticated,
                          "no peer URL of the member confirms that the request is its own{}",
                          failures);
}

}  // namespace repair
