#include <algorithm>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/go_text.h"
#include "base/log.h"
#include "base/status.h"
#include "flags.h"
#include "in_pod.h"
#include "net/tls.h"

namespace engram {
namespace {

absl::Status Invalid(const std::string& text) { return absl::InvalidArgumentError(text); }

absl::Status CheckBindable(const std::vector<base::Url>& urls) {
  for (const base::Url& url : urls) {
    if (!base::IsBindable(url))
      return Invalid(fmt::format("expected IP in URL for binding ({})", url.Text()));
    const auto port = base::ParseGoUint(url.port);
    if (!url.is_unix() && (!port || *port > 65535))
      return Invalid(fmt::format("listen tcp: address {}: invalid port", url.port));
  }
  return absl::OkStatus();
}

absl::Status CheckTimes(const Config& c) {
  if (c.heartbeat_ms == 0) return Invalid("--heartbeat-interval must be >0 (set to 0ms)");
  if (c.election_ms == 0) return Invalid("--election-timeout must be >0 (set to 0ms)");
  if (5 * c.heartbeat_ms > c.election_ms) {
    return Invalid(fmt::format(
        "--election-timeout[{}ms] should be at least as 5 times as --heartbeat-interval[{}ms]",
        c.election_ms, c.heartbeat_ms));
  }
  constexpr uint64_t kElectionMsMax = 50000;
  if (c.election_ms > kElectionMsMax) {
    return Invalid(
        fmt::format("--election-timeout[{}ms] is too long, and should be set less than {}ms",
                    c.election_ms, kElectionMsMax));
  }
  return absl::OkStatus();
}

absl::Status CheckDiscovery(const Config& c) {
  const bool listed = c.IsGiven("initial-cluster") && !c.initial_cluster.empty();
  const int sources = (listed ? 1 : 0) + (c.discovery_srv.empty() ? 0 : 1) +
                      (c.discovery_endpoints.empty() ? 0 : 1);
  if (sources > 1) {
    return Invalid(
        "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", "
        "\"discovery-endpoints\" or \"discovery-srv\"");
  }
  if (c.discovery_token.empty() != c.discovery_endpoints.empty()) {
    return Invalid("both --discovery-token and --discovery-endpoints must be set");
  }
  for (const std::string& endpoint : c.discovery_endpoints) {
    if (endpoint.empty()) return Invalid("--discovery-endpoints must not contain empty endpoints");
  }
  return absl::OkStatus();
}

absl::Status CheckTls(const Config& c) {
  for (const std::string& version : {c.tls_min_version, c.tls_max_version}) {
    if (!version.empty() && version != "TLS1.2" && version != "TLS1.3") {
      return Invalid(fmt::format("unexpected TLS version {} (must be one of: TLS1.2, TLS1.3)",
                                 base::GoQuote(version)));
    }
  }
  if (!c.tls_max_version.empty() && c.tls_min_version > c.tls_max_version) {
    return Invalid(fmt::format("min version ({}) is greater than max version ({})",
                               c.tls_min_version, c.tls_max_version));
  }
  if (c.tls_min_version == "TLS1.3" && !c.cipher_suites.empty()) {
    return Invalid("cipher suites cannot be configured when only TLS1.3 is enabled");
  }
  return absl::OkStatus();
}

// False if a path cannot be resolved; whatever opens it reports that.
bool IsWithinDirectory(const std::string& path, const std::string& directory) {
  const auto resolved = [](const std::string& given) {
    std::error_code error;
    return (std::filesystem::weakly_canonical(std::filesystem::absolute(given, error), error) / "")
        .string();
  };
  const std::string outer = resolved(directory);
  return !outer.empty() && resolved(path).starts_with(outer);
}

}  // namespace

absl::Status CheckStrayWords(const Config& c) {
  for (const auto& [name, given] : c.given) {
    if (name.starts_with("\n"))
      return Invalid(fmt::format("{} is not a valid flag", base::GoQuote(name.substr(1))));
  }
  return absl::OkStatus();
}

absl::StatusOr<LogRotation> ParseLogRotation(std::string_view text) {
  const auto json = nlohmann::json::parse(text, nullptr, false);
  if (json.is_discarded())
    return Invalid(fmt::format("improperly formatted log rotation config: {}", text));
  if (!json.is_object())
    return Invalid(fmt::format("invalid log rotation config: {} is not a JSON object", text));
  LogRotation rotation;
  for (const auto& [name, value] :
       {std::pair("maxsize", &rotation.megabytes), std::pair("maxbackups", &rotation.backups),
        std::pair("maxage", &rotation.days)}) {
    const auto found = json.find(name);
    if (found == json.end() || found->is_null()) continue;
    constexpr uint64_t kMax = 1 << 30;
    if (!found->is_number_unsigned() || found->get<uint64_t>() > kMax) {
      return Invalid(
          fmt::format("invalid log rotation config: {} must be a whole number from 0 on, "
                      "found {}",
                      name, found->dump()));
    }
    *value = found->get<uint64_t>();
  }
  if (rotation.megabytes == 0) rotation.megabytes = LogRotation().megabytes;
  return rotation;
}

absl::Status ValidateLogging(const Config& c) {
  if (c.logger == "capnslog") return Invalid("--logger=capnslog is removed in v3.5");
  if (c.logger != "zap")
    return Invalid(fmt::format("unknown logger option {}", base::GoQuote(c.logger)));
  if (!c.log_format.empty() && c.log_format != "json" && c.log_format != "console") {
    return Invalid(
        fmt::format("unknown log format: {}, supported values json, console", c.log_format));
  }
  base::LogLevel level{};
  if (!base::ParseLogLevel(c.log_level, &level)) {
    return Invalid(fmt::format("unrecognized level: {}", base::GoQuote(c.log_level)));
  }
  if (c.log_outputs.empty()) return Invalid("no log output is given");
  if (c.log_outputs.size() > 1 &&
      std::find(c.log_outputs.begin(), c.log_outputs.end(), "default") != c.log_outputs.end()) {
    return Invalid("multi logoutput for \"default\" is not supported yet");
  }
  if (c.enable_log_rotation) {
    const auto files =
        std::count_if(c.log_outputs.begin(), c.log_outputs.end(), [](const std::string& o) {
          return o != "default" && o != "stderr" && o != "stdout" && o != "systemd/journal";
        });
    if (files != 1) {
      return Invalid(
          "--log-outputs requires a single file path when --log-rotate-config-json is defined");
    }
    RETURN_IF_ERROR(ParseLogRotation(c.log_rotation_json).status());
  }
  return absl::OkStatus();
}

absl::Status DeriveDefaults(Config* c) {
  if (c->autopilot) {
    if (!c->IsGiven("engram-quota-counts-live-pages")) c->quota_counts_live_pages = true;
    if (!c->IsGiven("engram-auto-disarm-nospace")) c->auto_disarm_no_space = true;
    if (!c->IsGiven("engram-auto-repair")) c->auto_repair = true;
    ASSIGN_OR_RETURN(const auto asked, ResolveFeatureGates(c->feature_gates));
    c->asks_for_compaction_check = IsEnabled(asked, "CompactHashCheck");
    // The last setting of a gate counts.
    c->feature_gates.insert(0, "InitialCorruptCheck=true,CompactHashCheck=true,");
  }
  const bool default_cluster = !c->IsGiven("initial-cluster");
  if (!c->discovery_srv.empty() || !c->discovery_endpoints.empty()) {
    if (default_cluster) c->initial_cluster.clear();
  } else if (default_cluster && c->name != "default") {
    c->initial_cluster.clear();
    for (const base::Url& url : c->initial_advertise_peer_urls) {
      if (!c->initial_cluster.empty()) c->initial_cluster += ",";
      c->initial_cluster += c->name + "=" + url.Text();
    }
  }
  // Streams between members carry a heartbeat only every 5/3 s.
  constexpr base::Duration kPeerTimeoutMin = std::chrono::seconds(5);
  constexpr base::Duration kPeerTimeoutMax = std::chrono::hours(24);
  for (const auto& [flag, timeout] : {std::pair("--raft-read-timeout", &c->raft_read_timeout),
                                      std::pair("--raft-write-timeout", &c->raft_write_timeout)}) {
    const base::Duration given = *timeout;
    *timeout = std::clamp(given, kPeerTimeoutMin, kPeerTimeoutMax);
    if (*timeout == given) continue;
    LOG_INFO("adjusted a peer timeout to its limit", {"flag", flag},
             {"given", base::DurationText(given)}, {"used", base::DurationText(*timeout)});
  }
  if (c->data_dir.empty()) {
    c->data_dir = c->name + ".etcd";
    LOG_WARN("'data-dir' was empty; using default", {"data-dir", c->data_dir});
  }
  return absl::OkStatus();
}

absl::Status Validate(const Config& c) {
  RETURN_IF_ERROR(CheckStrayWords(c));
  RETURN_IF_ERROR(ValidateLogging(c));
  RETURN_IF_ERROR(CheckBindable(c.listen_peer_urls));
  RETURN_IF_ERROR(CheckBindable(c.listen_client_urls));
  RETURN_IF_ERROR(CheckBindable(c.listen_client_http_urls));
  if (c.listen_client_http_urls.empty()) {
    LOG_WARN(
        "Running http and grpc server on single port. This is not recommended for production.");
  }
  RETURN_IF_ERROR(CheckBindable(c.listen_metrics_urls));
  for (const base::Url& url : c.initial_advertise_peer_urls) {
    if (!url.is_unix() && url.host.empty()) {
      return Invalid(fmt::format(
          "--initial-advertise-peer-urls {} must be \"host:port\" (unexpected empty host ({}))",
          base::GoQuote(base::JoinUrls(c.initial_advertise_peer_urls, ",")), url.Text()));
    }
  }
  for (const base::Url& url : c.advertise_client_urls) {
    if (!url.is_unix() && url.host.empty()) {
      return Invalid(
          fmt::format("--advertise-client-urls {} must be in the format \"host:port\", "
                      "\"unix:/path/to/socket\" or "
                      "\"unixs:/path/to/socket\" (unexpected empty host ({}))",
                      base::GoQuote(base::JoinUrls(c.advertise_client_urls, ",")), url.Text()));
    }
  }
  RETURN_IF_ERROR(CheckDiscovery(c));
  RETURN_IF_ERROR(CheckTimes(c));
  if (c.IsGiven("listen-client-urls") && !c.IsGiven("advertise-client-urls")) {
    return Invalid(
        "--advertise-client-urls is required when --listen-client-urls is set explicitly");
  }
  if (c.max_learners < 0)
    return Invalid(fmt::format("--max-learners must not be negative (set to {})", c.max_learners));
  constexpr uint64_t kAdvisedRequestBytes = 10 << 20;  // as etcd
  if (c.max_request_bytes > kAdvisedRequestBytes) {
    LOG_WARN("exceeded recommended request limit; large writes can cause elections",
             {"max-request-bytes", c.max_request_bytes},
             {"recommended-request-bytes", kAdvisedRequestBytes});
  }
  if (c.max_watchers == 0) return Invalid("--engram-max-watchers must be at least 1");
  for (const auto& [flag, bytes] : {std::pair{"proposal-queue", c.max_proposal_queue_bytes},
                                    {"pending", c.max_pending_bytes},
                                    {"buffered", c.max_buffered_bytes}}) {
    if (bytes < 1 << 20)
      return Invalid(
          fmt::format("--engram-max-{}-bytes must be at least 1048576 (set to {})", flag, bytes));
  }
  if (c.auto_compaction_mode.empty()) return Invalid("undefined auto-compaction-mode");
  if (c.auto_compaction_mode != "periodic" && c.auto_compaction_mode != "revision") {
    return Invalid(
        fmt::format("unknown auto-compaction-mode {}", base::GoQuote(c.auto_compaction_mode)));
  }
  if (c.enable_distributed_tracing &&
      (c.tracing_sampling_rate < 0 || c.tracing_sampling_rate > 1000000)) {
    return Invalid(
        "distributed tracing configurition is not valid: (tracing sampling rate must be less than "
        "1000000)");
  }
  ASSIGN_OR_RETURN(const auto gates, ResolveFeatureGates(c.feature_gates));
  if (IsEnabled(gates, "LeaseCheckpointPersist") && !IsEnabled(gates, "LeaseCheckpoint")) {
    return Invalid(
        "enabling feature gate LeaseCheckpointPersist requires enabling feature gate "
        "LeaseCheckpoint");
  }
  if (!c.cluster_record.empty() &&
      IsWithinDirectory(c.cluster_record, c.data_dir.empty() ? c.name + ".etcd" : c.data_dir)) {
    return Invalid(
        fmt::format("--engram-cluster-record {} would be lost with the data; name a file outside "
                    "the data directory",
                    c.cluster_record));
  }
  if (c.scrub_interval < std::chrono::milliseconds(100) ||
      c.scrub_interval > std::chrono::hours(720)) {
    return Invalid(fmt::format("--engram-scrub-interval must be from 100ms to 720h (set to {})",
                               base::DurationText(c.scrub_interval)));
  }
  if (c.compact_hash_check_time <= base::Duration{}) {
    return Invalid(fmt::format("--compact-hash-check-time must be >0 (set to {})",
                               base::DurationText(c.compact_hash_check_time)));
  }
  RETURN_IF_ERROR(ValidatePodFlags(c));
  return CheckTls(c);
}

absl::StatusOr<Retention> ParseRetention(const Config& c) {
  Retention retention;
  const std::string& text = c.auto_compaction_retention;
  if (text.empty()) return retention;
  if (const auto number = base::ParseGoInt(text); number) {
    if (*number < 0) {
      return Invalid(
          fmt::format("error parsing CompactionRetention: time: missing unit in duration {}",
                      base::GoQuote(text)));
    }
    if (c.auto_compaction_mode == "periodic") {
      retention.period = std::chrono::hours(*number);
    } else {
      retention.revisions = *number;
    }
    return retention;
  }
  const auto duration = base::ParseGoDuration(text);
  if (!duration) {
    return Invalid(fmt::format("error parsing CompactionRetention: time: invalid duration {}",
                               base::GoQuote(text)));
  }
  if (c.auto_compaction_mode == "periodic") {
    retention.period = *duration;
  } else {
    retention.revisions = duration->count();
  }
  return retention;
}

}  // namespace engram
