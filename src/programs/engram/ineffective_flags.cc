#include "ineffective_flags.h"

#include <nlohmann/json.hpp>
#include <utility>

#include "experimental_flags.h"
#include "flags.h"

namespace engram {
namespace {

using NameAndReason = std::pair<std::string_view, std::string_view>;

constexpr std::string_view kNoV2Discovery = "v2 discovery is not supported";
constexpr std::string_view kNoTracing = "traces are not exported";
constexpr std::string_view kNoGatewayConnection = "the JSON gateway makes no TLS connection";

// A name that ends in '-' stands for all flags that begin with it.
constexpr NameAndReason kIneffectiveFlags[] = {
    {"backend-bbolt-freelist-type", "there is one kind of free list"},
    {"client-cert-file", kNoGatewayConnection},
    {"client-key-file", kNoGatewayConnection},
    {"discovery", kNoV2Discovery},
    {"discovery-fallback", "a member whose discovery fails always exits"},
    {"discovery-keepalive-", "each discovery request has a connection of its own"},
    {"discovery-proxy", kNoV2Discovery},
    {"distributed-tracing-", kNoTracing},
    {"enable-distributed-tracing", kNoTracing},
    {"enable-pprof", "there are no Go profiles"},
    {"memory-mlock", "the db file is not locked in memory"},
    {"socket-reuse-address", "SO_REUSEADDR is always set"},
};

constexpr NameAndReason kIneffectiveGates[] = {
    {"FastLeaseKeepAlive", "there is one way to renew leases"},
    {"LeaseCheckpointPersist", "lease checkpoints are always persisted"},
    {"PriorityRequest", "requests have no priorities"},
    {"StopGRPCServiceOnDefrag", "defragmentation does not block requests"},
    {"TxnModeWriteWithSharedBuffer", "transactions copy no read buffer"},
};

void AddUncheckedCertificates(const TransportSecurity& tls, bool peer,
                              std::vector<IneffectiveSetting>* settings) {
  if (tls.client_cert_auth || !tls.trusted_ca_file.empty()) return;
  const std::string prefix = peer ? "--peer-" : "--client-";
  const std::string_view reason =
      peer ? "incoming peers are not asked for a certificate; set --peer-trusted-ca-file"
           : "clients are not asked for a certificate; set --trusted-ca-file";
  if (!tls.allowed_cn.empty())
    settings->push_back({peer ? "--peer-cert-allowed-cn" : "allowed-cn", reason});
  if (!tls.allowed_hostname.empty())
    settings->push_back({prefix + "cert-allowed-hostname", reason});
  if (!tls.crl_file.empty()) settings->push_back({prefix + "crl-file", reason});
}

void AddLogRotation(const Config& config, std::vector<IneffectiveSetting>* settings) {
  if (!config.IsGiven("log-rotation-config-json")) return;
  const std::string flag = "--log-rotation-config-json";
  if (!config.enable_log_rotation)
    return settings->push_back({flag, "it needs --enable-log-rotation"});
  const auto json = nlohmann::json::parse(config.log_rotation_json, nullptr, false);
  for (const auto& [key, reason] : {NameAndReason{"compress", "rotated logs are not compressed"},
                                    NameAndReason{"localtime", "rotated logs are named by UTC"}}) {
    const auto found = json.find(std::string(key));
    if (found != json.end() && *found == true)
      settings->push_back({flag + "=" + std::string(key), reason});
  }
}

}  // namespace

std::string_view WhyIneffective(std::string_view flag) {
  if (const Flag* known = FindFlag(flag); known != nullptr && known->type == FlagType::kIgnored)
    return flag == "config" ? "use --config-file" : "etcd ignores it too";
  if (flag.starts_with(kExperimentalPrefix)) flag.remove_prefix(kExperimentalPrefix.size());
  for (const auto& [name, reason] : kIneffectiveFlags) {
    if (name.ends_with('-') ? flag.starts_with(name) : flag == name) return reason;
  }
  return {};
}

std::vector<IneffectiveSetting> IneffectiveSettings(const Config& config,
                                                    const std::vector<FeatureGate>& gates) {
  std::vector<IneffectiveSetting> settings;
  for (const auto& [flag, given] : config.given) {
    const std::string_view reason = WhyIneffective(flag);
    if (!reason.empty()) settings.push_back({"--" + flag, reason});
  }
  for (const auto& [gate, reason] : kIneffectiveGates) {
    if (config.feature_gates.find(gate) != std::string::npos)
      settings.push_back({"--feature-gates=" + std::string(gate), reason});
  }

  if (config.IsGiven("compact-hash-check-time") && !IsEnabled(gates, "CompactHashCheck")) {
    settings.push_back(
        {"--compact-hash-check-time", "it needs --feature-gates=CompactHashCheck=true"});
  }
  AddLogRotation(config, &settings);
  AddUncheckedCertificates(config.client_tls, /*peer=*/false, &settings);
  AddUncheckedCertificates(config.peer_tls, /*peer=*/true, &settings);
  return settings;
}

}  // namespace engram
