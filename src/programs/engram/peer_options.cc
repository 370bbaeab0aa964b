#include "peer_options.h"

#include <arpa/inet.h>
#include <netinet/in.h>

#include <chrono>

#include "base/go_text.h"
#include "base/log.h"
#include "base/status.h"
#include "base/urls.h"
#include "net/server.h"

namespace engram {
namespace {

bool IsExternalAddress(const std::string& host) {
  in_addr v4{};
  if (::inet_pton(AF_INET, host.c_str(), &v4) == 1)
    return v4.s_addr != INADDR_ANY && ntohl(v4.s_addr) >> 24 != IN_LOOPBACKNET;
  in6_addr v6{};
  return ::inet_pton(AF_INET6, host.c_str(), &v6) == 1 && !IN6_IS_ADDR_LOOPBACK(&v6) &&
         !IN6_IS_ADDR_UNSPECIFIED(&v6);
}

}  // namespace

absl::Status ChoosePeerLocalAddress(const std::vector<FeatureGate>& gates, Config* config) {
  std::string& address = config->peer_local_addr;
  if (!address.empty()) {
    if (!base::IsIpLiteral(address)) {
      return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                              "--peer-local-addr {} must be an IP address without a port",
                              base::GoQuote(address));
    }
    return base::Annotate(net::CheckAddresses({net::ListenAddress::Tcp(address, 0)}, false),
                          "--peer-local-addr must be an address of this host");
  }
  if (!IsEnabled(gates, "SetMemberLocalAddr")) return absl::OkStatus();

  for (const base::Url& url : config->initial_advertise_peer_urls) {
    if (!IsExternalAddress(url.host)) continue;
    address = url.host;
    LOG_INFO("setting member local address", {"LocalAddr", address});
    return absl::OkStatus();
  }
  LOG_WARN("unable to set a member local address due to lack of suitable local addresses",
           {"advertise-peer-urls", base::UrlTexts(config->initial_advertise_peer_urls)});
  return absl::OkStatus();
}

net::HttpClientOptions PeerClientOptions(const Config& config) {
  const TransportSecurity& tls = config.peer_tls;
  return {
      .connect_timeout = std::chrono::seconds(1) + std::chrono::milliseconds(config.election_ms),
      .tls = {.cert_file = tls.client_cert_file.empty() ? tls.cert_file : tls.client_cert_file,
              .key_file = tls.client_cert_file.empty() ? tls.key_file : tls.client_key_file,
              .trusted_ca_file = tls.trusted_ca_file,
              .server_name = tls.server_name,
              // Certificates that members make for themselves cannot be verified.
              .skip_verify = tls.auto_tls,
              .min_version = config.tls_min_version.empty() ? "TLS1.2" : config.tls_min_version,
              .max_version = config.tls_max_version,
              .cipher_suites = config.cipher_suites,
              // A member receives raft messages over the connections that it opens.
              .allowed_common_names = tls.allowed_cn,
              .allowed_hostnames = tls.allowed_hostname},
      .local_address = config.peer_local_addr};
}

api::CorruptionCheckOptions CorruptionCheckOptionsOf(const Config& config,
                                                     const std::vector<FeatureGate>& gates,
                                                     bool restarted) {
  return {.at_start = restarted && (config.auto_repair || IsEnabled(gates, "InitialCorruptCheck")),
          .period = config.corrupt_check_time,
          .compaction_period = IsEnabled(gates, "CompactHashCheck") ? config.compact_hash_check_time
                                                                    : base::Duration{},
          .auto_repair = config.auto_repair,
          .autopilot = config.autopilot,
          .alarms_on_tie = config.asks_for_compaction_check};
}

bool HasCorruptionChecks(const Config& config, const std::vector<FeatureGate>& gates) {
  const auto checks = CorruptionCheckOptionsOf(config, gates, /*restarted=*/true);
  return checks.at_start || checks.period > base::Duration{} ||
         checks.compaction_period > base::Duration{};
}

}  // namespace engram
