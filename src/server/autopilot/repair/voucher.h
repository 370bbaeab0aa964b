// How a member that repairs itself proves who it is, with neither a certificate nor a known source
// address: its requests carry a random token, and the peer asks the member's registered URL whether
// the token is its own. Thread-safe.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "net/http.h"
#include "net/http_client.h"

namespace repair {

inline constexpr std::string_view kTokenHeader = "X-Engram-Repair-Token";

// Serves the peer port during a repair.
class Voucher final : public net::HttpHandler {
 public:
  Voucher();
  const std::string& token() const { return token_; }
  void OnRequest(std::shared_ptr<net::HttpExchange> exchange) override;

 private:
  const std::string token_;
};

// OK if a Voucher at one of `urls` has this token, else Unauthenticated with the reason. Blocks.
absl::Status CheckToken(std::string_view token, const std::vector<std::string>& urls,
                        const net::HttpClientOptions& client, const net::Interrupt& interrupt);

}  // namespace repair
