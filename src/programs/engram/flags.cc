#include "flags.h"

#include <fmt/format.h>

#include <algorithm>
#include <deque>
#include <limits>
#include <utility>

#include "base/environment_text.h"
#include "base/go_text.h"
#include "base/log.h"
#include "base/status.h"
#include "experimental_flags.h"
#include "ineffective_flags.h"

namespace engram {
namespace {

using Set = std::function<absl::Status(Config&, std::string_view)>;

absl::Status ParseError() { return absl::InvalidArgumentError("parse error"); }

std::vector<std::string> SplitCommas(std::string_view text) {
  std::vector<std::string> items;
  while (true) {
    const size_t comma = text.find(',');
    std::string_view item = text.substr(0, comma);
    while (item.starts_with(' ')) item.remove_prefix(1);
    while (item.ends_with(' ')) item.remove_suffix(1);
    items.emplace_back(item);
    if (comma == std::string_view::npos) return items;
    text.remove_prefix(comma + 1);
  }
}

// One setter per type of member. The accessor names the member.
template <typename F>
Set String(F member) {
  return [member](Config& c, std::string_view v) {
    member(c) = std::string(v);
    return absl::OkStatus();
  };
}
template <typename F>
Set Bool(F member) {
  return [member](Config& c, std::string_view v) {
    const auto parsed = base::ParseGoBool(v);
    if (!parsed) return ParseError();
    member(c) = *parsed;
    return absl::OkStatus();
  };
}
template <typename F>
Set Int(F member) {
  return [member](Config& c, std::string_view v) {
    const auto parsed = base::ParseGoInt(v);
    if (!parsed) return ParseError();
    member(c) = *parsed;
    return absl::OkStatus();
  };
}
template <typename F>
Set Uint(F member, uint64_t max = std::numeric_limits<uint64_t>::max()) {
  return [member, max](Config& c, std::string_view v) {
    const auto parsed = base::ParseGoUint(v);
    if (!parsed) return ParseError();
    if (*parsed > max)
      return absl::Status(absl::StatusCode::kInvalidArgument, "value out of range");
    member(c) = *parsed;
    return absl::OkStatus();
  };
}
template <typename F>
Set Duration(F member) {
  return [member](Config& c, std::string_view v) {
    const auto parsed = base::ParseGoDuration(v);
    if (!parsed) return ParseError();
    member(c) = *parsed;
    return absl::OkStatus();
  };
}
template <typename F>
Set List(F member) {
  return [member](Config& c, std::string_view v) {
    member(c) = v.empty() ? std::vector<std::string>() : SplitCommas(v);
    return absl::OkStatus();
  };
}
template <typename F>
Set Urls(F member) {
  return [member](Config& c, std::string_view v) {
    if (v.empty()) {
      member(c).clear();
      return absl::OkStatus();
    }
    auto parsed = base::ParseUrlList(v);
    if (!parsed.ok()) return parsed.status();
    member(c) = *std::move(parsed);
    return absl::OkStatus();
  };
}
// "*" alone, or URLs.
template <typename F>
Set Origins(F member) {
  return [member](Config& c, std::string_view v) {
    if (v == "*") {
      member(c) = {"*"};
      return absl::OkStatus();
    }
    const auto parsed = base::ParseUrlList(v);
    if (!parsed.ok()) return parsed.status();
    member(c) = base::UrlTexts(*parsed);
    return absl::OkStatus();
  };
}
template <typename F>
Set Enum(F member, std::vector<std::string> values, bool named_error = false) {
  return [member, values = std::move(values), named_error](Config& c, std::string_view v) {
    if (std::find(values.begin(), values.end(), v) == values.end()) {
      return absl::InvalidArgumentError(named_error ? "invalid value " + base::GoQuote(v)
                                                    : "invalid value");
    }
    member(c) = std::string(v);
    return absl::OkStatus();
  };
}
Set Gates() {
  return [](Config& c, std::string_view v) {
    const auto gates = ResolveFeatureGates(v);
    if (!gates.ok()) return gates.status();
    // As in etcd, a repeated flag adds to the earlier ones.
    c.feature_gates += fmt::format("{},", v);
    return absl::OkStatus();
  };
}
Set Ignore() {
  return [](Config&, std::string_view) { return absl::OkStatus(); };
}

#define M(expr) \
  [](Config & c) -> auto& { return c.expr; }

void AddTransport(std::vector<Flag>* flags, bool peer) {
  // Names are kept for the life of the process.
  static auto* const kept = new std::deque<std::string>;
  const auto keep = [](std::string text) -> std::string_view {
    return kept->emplace_back(std::move(text));
  };
  const std::string prefix = peer ? "peer-" : "";
  const std::string section = peer ? "peer-transport-security." : "client-transport-security.";
  const auto add = [&](const std::string& name, FlagType type, Set set, const std::string& key,
                       std::string_view help) {
    flags->push_back({keep(prefix + name), type, std::move(set),
                      key == "-" ? "-" : keep(section + key), "Security", help});
  };
#define T(field) \
  [peer](Config & c) -> auto& { return (peer ? c.peer_tls : c.client_tls).field; }
  add("cert-file", FlagType::kString, String(T(cert_file)), "cert-file",
      "TLS certificate file of the listener.");
  add("key-file", FlagType::kString, String(T(key_file)), "key-file",
      "TLS key file of the listener.");
  add("client-cert-file", FlagType::kString, String(T(client_cert_file)), "client-cert-file",
      "TLS certificate file for outgoing connections, if it is another one.");
  add("client-key-file", FlagType::kString, String(T(client_key_file)), "client-key-file",
      "TLS key file for outgoing connections, if it is another one.");
  add("client-cert-auth", FlagType::kBool, Bool(T(client_cert_auth)), "client-cert-auth",
      "Require client certificates.");
  add("trusted-ca-file", FlagType::kString, String(T(trusted_ca_file)), "trusted-ca-file",
      "CA file for verifying the other side; setting it makes client certificates mandatory.");
  add("auto-tls", FlagType::kBool, Bool(T(auto_tls)), "auto-tls",
      "Generate a self-signed certificate.");
  if (peer) {
    flags->push_back({"peer-crl-file", FlagType::kString, String(T(crl_file)), "-", "Security",
                      "Certificate revocation list for peer certificates."});
    flags->push_back(
        {"peer-cert-allowed-cn", FlagType::kStringList, List(T(allowed_cn)),
         "peer-transport-security.allowed-cn", "Security",
         "Comma-separated common names, one of which a peer's certificate must have."});
    flags->push_back(
        {"peer-cert-allowed-hostname", FlagType::kStringList, List(T(allowed_hostname)),
         "peer-transport-security.allowed-hostname", "Security",
         "Comma-separated host names, for one of which a peer's certificate must be valid."});
    flags->push_back(
        {"peer-skip-client-san-verification", FlagType::kBool,
         Bool(T(skip_client_san_verification)),
         "peer-transport-security.skip-client-san-verification", "Security",
         "Do not require a peer's certificate to name the address that it connects from."});
  } else {
    flags->push_back({"client-crl-file", FlagType::kString, String(T(crl_file)), "-", "Security",
                      "Certificate revocation list for client certificates."});
    flags->push_back(
        {"client-cert-allowed-hostname", FlagType::kStringList, List(T(allowed_hostname)),
         "client-transport-security.allowed-hostname", "Security",
         "Comma-separated host names, for one of which a client's certificate must be valid."});
  }
#undef T
}

std::vector<Flag> MakeFlags() {
  constexpr std::string_view kMember = "Member";
  constexpr std::string_view kCluster = "Clustering";
  constexpr std::string_view kSecurity = "Security";
  constexpr std::string_view kLogging = "Observability";
  constexpr std::string_view kUnsafe = "Other";
  std::vector<Flag> f = {
      {"name", FlagType::kString, String(M(name)), "", kMember,
       "Name of this member (default \"default\")."},
      {"data-dir", FlagType::kString, String(M(data_dir)), "", kMember,
       "Data directory (default NAME.etcd)."},
      {"wal-dir", FlagType::kString, String(M(wal_dir)), "", kMember,
       "Separate directory for the write-ahead log (WAL)."},
      {"snapshot-count", FlagType::kUint, Uint(M(snapshot_count)), "", kMember,
       "Number of applied entries between raft snapshots (default 10000)."},
      {"snapshot-catchup-entries", FlagType::kUint, Uint(M(snapshot_catchup_entries)), "", kMember,
       "Number of entries kept after a snapshot for slow followers (default 5000)."},
      {"max-wals", FlagType::kUint, Uint(M(max_wals)), "", kMember,
       "Number of WAL files to keep; 0 keeps all (default 5)."},
      {"max-snapshots", FlagType::kUint, Uint(M(max_snapshots)), "", kMember,
       "Number of raft snapshot files to keep; 0 keeps all (default 5)."},
      {"heartbeat-interval", FlagType::kUint, Uint(M(heartbeat_ms)), "", kMember,
       "Heartbeat interval in milliseconds (default 100, and 200 while all is replicated)."},
      {"election-timeout", FlagType::kUint, Uint(M(election_ms)), "", kMember,
       "Election timeout in milliseconds (default 1000)."},
      {"initial-election-tick-advance", FlagType::kBool, Bool(M(initial_election_tick_advance)), "",
       kMember, "Shorten the first election timeout after startup."},
      {"listen-peer-urls", FlagType::kUrlList, Urls(M(listen_peer_urls)), "", kMember,
       "URLs to listen on for peer traffic (default http://localhost:2380)."},
      {"listen-client-urls", FlagType::kUrlList, Urls(M(listen_client_urls)), "", kMember,
       "URLs to listen on for client traffic (default http://localhost:2379)."},
      {"listen-client-http-urls", FlagType::kUrlList, Urls(M(listen_client_http_urls)), "", kMember,
       "URLs for the HTTP endpoints; the client URLs then serve only gRPC."},
      {"listen-metrics-urls", FlagType::kUrlList, Urls(M(listen_metrics_urls)), "", kMember,
       "Additional URLs that serve only /metrics, /health, /livez and /readyz."},
      {"quota-backend-bytes", FlagType::kInt, Int(M(quota_backend_bytes)), "", kMember,
       "Size of the db file at which writes are refused; 0 means 2 GiB, negative no limit."},
      {"backend-bbolt-freelist-type", FlagType::kString, String(M(backend_freelist_type)), "",
       kMember, "Free list type: array or map."},
      {"backend-batch-interval", FlagType::kDuration, Duration(M(backend_batch_interval)), "",
       kMember, "Maximum time between commits of the db file; 0 means 100ms."},
      {"backend-batch-limit", FlagType::kInt, Int(M(backend_batch_limit)), "", kMember,
       "Maximum operations between commits of the db file; 0 means 10000."},
      {"max-txn-ops", FlagType::kUint, Uint(M(max_txn_ops)), "", kMember,
       "Maximum operations in one transaction (default 128)."},
      {"max-request-bytes", FlagType::kUint, Uint(M(max_request_bytes)), "", kMember,
       "Maximum size of a client request in bytes (default 1572864)."},
      {"max-concurrent-streams", FlagType::kUint32,
       Uint(M(max_concurrent_streams), std::numeric_limits<uint32_t>::max()), "", kMember,
       "Maximum concurrent streams on one client connection."},
      {"engram-max-connections", FlagType::kUint32,
       Uint(M(max_connections), std::numeric_limits<uint32_t>::max()), "", kMember,
       "Maximum connections per client URL; further ones wait. 0 means as many as the open-file "
       "limit allows."},
      {"engram-max-watchers", FlagType::kUint, Uint(M(max_watchers)), "", kMember,
       "Maximum watchers across all clients (default 5000000)."},
      {"engram-max-proposal-queue-bytes", FlagType::kUint, Uint(M(max_proposal_queue_bytes)), "",
       kMember,
       "Maximum bytes of writes queued for the WAL; further ones are refused (default 64 MiB)."},
      {"engram-max-pending-bytes", FlagType::kUint, Uint(M(max_pending_bytes)), "", kMember,
       "Maximum bytes of applied writes not yet in the db file; further ones wait (default 64 "
       "MiB)."},
      {"engram-max-buffered-bytes", FlagType::kUint, Uint(M(max_buffered_bytes)), "", kMember,
       "Maximum bytes of unread responses, and of incomplete requests; above it, large ones are "
       "refused (default 1 GiB)."},
      {"grpc-keepalive-min-time", FlagType::kDuration, Duration(M(grpc_keepalive_min_time)), "",
       kMember, "Minimum interval between a client's pings (default 5s)."},
      {"grpc-keepalive-interval", FlagType::kDuration, Duration(M(grpc_keepalive_interval)), "",
       kMember, "Interval of the server's pings; 0 disables them (default 2h)."},
      {"grpc-keepalive-timeout", FlagType::kDuration, Duration(M(grpc_keepalive_timeout)), "",
       kMember,
       "Time to wait for the response to a ping before closing the connection (default 20s)."},
      {"socket-reuse-port", FlagType::kBool, Bool(M(reuse_port)), "socket-options.reuse-port",
       kMember, "Set SO_REUSEPORT."},
      {"socket-reuse-address", FlagType::kBool, Bool(M(reuse_address)),
       "socket-options.reuse-address", kMember, "Set SO_REUSEADDR."},
      {"raft-read-timeout", FlagType::kDuration, Duration(M(raft_read_timeout)), "-", kMember,
       "Time without data after which a peer connection is closed (default and minimum 5s)."},
      {"raft-write-timeout", FlagType::kDuration, Duration(M(raft_write_timeout)), "-", kMember,
       "Time that a write to a peer may stall (default and minimum 5s)."},
      {"enable-grpc-gateway", FlagType::kBool, Bool(M(enable_grpc_gateway)), "", kMember,
       "Serve the JSON gateway under /v3/ (default true)."},
      {"memory-mlock", FlagType::kBool, Bool(M(memory_mlock)), "", kMember,
       "Lock the db mapping in memory."},
      {"feature-gates", FlagType::kString, Gates(), "", kMember,
       "Comma-separated NAME=true|false. InitialCorruptCheck compares hashes with peers at "
       "startup, CompactHashCheck after each compaction."},
      {"bootstrap-defrag-threshold-megabytes", FlagType::kUint,
       Uint(M(bootstrap_defrag_threshold_mb)), "", kMember,
       "Defragment at startup if that frees at least this many MiB; 0 disables it."},
      {"max-learners", FlagType::kInt, Int(M(max_learners)), "", kMember,
       "Maximum number of learners in the cluster (default 1)."},
      {"warning-apply-duration", FlagType::kDuration, Duration(M(warning_apply_duration)), "",
       kMember, "Log a warning when applying an entry takes longer (default 100ms)."},
      {"warning-unary-request-duration", FlagType::kDuration, Duration(M(warning_unary_duration)),
       "", kMember, "Log a warning when a unary request takes longer (default 300ms)."},
      {"watch-progress-notify-interval", FlagType::kDuration,
       Duration(M(watch_progress_notify_interval)), "", kMember,
       "Interval of watch progress notifications; 0 means 10m."},
      {"compaction-batch-limit", FlagType::kInt, Int(M(compaction_batch_limit)), "", kMember,
       "Maximum records that a compaction deletes in one batch."},
      {"compaction-sleep-interval", FlagType::kDuration, Duration(M(compaction_sleep_interval)), "",
       kMember, "Pause after each batch of a compaction."},
      {"corrupt-check-time", FlagType::kDuration, Duration(M(corrupt_check_time)), "", kMember,
       "Interval at which the leader compares the hashes of all members; 0 disables it (default)."},
      {"compact-hash-check-time", FlagType::kDuration, Duration(M(compact_hash_check_time)), "",
       kMember,
       "Interval at which the leader compares compaction hashes, with the gate CompactHashCheck "
       "(default 1m)."},
      {"downgrade-check-time", FlagType::kDuration, Duration(M(downgrade_check_time)), "", kMember,
       "Interval at which the leader logs a downgrade in progress; 0 disables it (default 5s)."},

      {"initial-advertise-peer-urls", FlagType::kUrlList, Urls(M(initial_advertise_peer_urls)), "",
       kCluster, "Peer URLs to advertise to the other members (default http://localhost:2380)."},
      {"advertise-client-urls", FlagType::kUrlList, Urls(M(advertise_client_urls)), "", kCluster,
       "Client URLs to advertise (default http://localhost:2379)."},
      {"peer-local-addr", FlagType::kString, String(M(peer_local_addr)), "", kCluster,
       "IP address from which connections to peers are made (default: chosen by the kernel)."},
      {"initial-cluster", FlagType::kString, String(M(initial_cluster)), "", kCluster,
       "All members at the first start, as NAME=PEER-URL,..."},
      {"initial-cluster-state", FlagType::kEnum,
       Enum(M(initial_cluster_state), {"new", "existing"}), "", kCluster,
       "At the first start: new to create a cluster (default), existing to join one."},
      {"initial-cluster-token", FlagType::kString, String(M(initial_cluster_token)), "", kCluster,
       "Token from which the cluster and member ids are derived; use one per cluster."},
      {"discovery-token", FlagType::kString, String(M(discovery_token)), "discovery-config.token",
       kCluster, "Name of the new cluster in the discovery service."},
      {"discovery-endpoints", FlagType::kStringList, List(M(discovery_endpoints)),
       "discovery-config.client.endpoints", kCluster, "Client endpoints of the discovery service."},
      {"discovery-dial-timeout", FlagType::kDuration, Duration(M(discovery_dial_timeout)),
       "discovery-config.client.dial-timeout", kCluster, "Dial timeout of v3 discovery."},
      {"discovery-request-timeout", FlagType::kDuration, Duration(M(discovery_request_timeout)),
       "discovery-config.client.request-timeout", kCluster, "Request timeout of v3 discovery."},
      {"discovery-keepalive-time", FlagType::kDuration, Duration(M(discovery_keepalive_time)),
       "discovery-config.client.keepalive-time", kCluster, "Keepalive interval of v3 discovery."},
      {"discovery-keepalive-timeout", FlagType::kDuration, Duration(M(discovery_keepalive_timeout)),
       "discovery-config.client.keepalive-timeout", kCluster, "Keepalive timeout of v3 discovery."},
      {"discovery-insecure-transport", FlagType::kBool, Bool(M(discovery_insecure_transport)),
       "discovery-config.client.secure.insecure-transport", kCluster,
       "Use v3 discovery without TLS."},
      {"discovery-insecure-skip-tls-verify", FlagType::kBool,
       Bool(M(discovery_insecure_skip_tls_verify)),
       "discovery-config.client.secure.insecure-skip-tls-verify", kCluster,
       "Do not verify the certificate of v3 discovery."},
      {"discovery-cert", FlagType::kString, String(M(discovery_cert)),
       "discovery-config.client.secure.cert", kCluster, "TLS certificate file for v3 discovery."},
      {"discovery-key", FlagType::kString, String(M(discovery_key)),
       "discovery-config.client.secure.key", kCluster, "TLS key file for v3 discovery."},
      {"discovery-cacert", FlagType::kString, String(M(discovery_cacert)),
       "discovery-config.client.secure.cacert", kCluster, "CA file for v3 discovery."},
      {"discovery-user", FlagType::kString, String(M(discovery_user)),
       "discovery-config.client.auth.username", kCluster, "User name for v3 discovery."},
      {"discovery-password", FlagType::kString, String(M(discovery_password)),
       "discovery-config.client.auth.password", kCluster, "Password for v3 discovery."},
      {"discovery", FlagType::kString, String(M(discovery_v2_url)), "", kCluster,
       "URL of v2 discovery, which is not supported. Only a first start refuses it."},
      {"discovery-proxy", FlagType::kString, String(M(discovery_v2_proxy)), "", kCluster,
       "HTTP proxy for v2 discovery."},
      {"discovery-fallback", FlagType::kEnum, Enum(M(discovery_fallback), {"exit", "proxy"}), "-",
       kCluster, "What to do when discovery fails: exit."},
      {"discovery-srv", FlagType::kString, String(M(discovery_srv)), "", kCluster,
       "DNS domain whose SRV records list the members at the first start."},
      {"discovery-srv-name", FlagType::kString, String(M(discovery_srv_name)), "", kCluster,
       "Suffix of the SRV name."},
      {"strict-reconfig-check", FlagType::kBool, Bool(M(strict_reconfig_check)), "", kCluster,
       "Refuse membership changes that would lose the quorum (default true)."},
      {"pre-vote", FlagType::kBool, Bool(M(pre_vote)), "", kCluster,
       "Run a pre-vote before an election, so that a rejoining member does not depose the leader "
       "(default true)."},
      {"auto-compaction-mode", FlagType::kString, String(M(auto_compaction_mode)), "", kCluster,
       "How to read --auto-compaction-retention: periodic (default) or revision."},
      {"auto-compaction-retention", FlagType::kString, String(M(auto_compaction_retention)), "",
       kCluster,
       "History to keep: hours or a duration (periodic), or a number of revisions; 0 disables it "
       "(default)."},
      {"v2-deprecation", FlagType::kEnum,
       Enum(M(v2_deprecation),
            {"write-only", "write-only-skip-check", "write-only-drop-data", "gone"}, true),
       "", kCluster, "Deprecated and ignored."},
  };
  AddTransport(&f, false);
  AddTransport(&f, true);
  std::vector<Flag> rest = {
      {"self-signed-cert-validity", FlagType::kUint, Uint(M(self_signed_cert_validity)), "",
       kSecurity, "Validity of generated certificates in years (default 1)."},
      {"cipher-suites", FlagType::kStringList, List(M(cipher_suites)), "", kSecurity,
       "TLS 1.2 cipher suites by IANA name."},
      {"tls-min-version", FlagType::kString, String(M(tls_min_version)), "", kSecurity,
       "Minimum TLS version: TLS1.2 (default) or TLS1.3."},
      {"tls-max-version", FlagType::kString, String(M(tls_max_version)), "", kSecurity,
       "Maximum TLS version: TLS1.2 or TLS1.3 (default: the newest)."},
      {"cors", FlagType::kUrlList, Origins(M(cors)), "", kSecurity,
       "Origins allowed by CORS (default: all, but none on plain loopback)."},
      {"host-whitelist", FlagType::kStringList, List(M(host_whitelist)), "", kSecurity,
       "Host headers accepted on plain HTTP."},
      {"auth-token", FlagType::kString, String(M(auth_token)), "", kSecurity,
       "Auth token type: simple, or jwt with its options."},
      {"bcrypt-cost", FlagType::kUint, Uint(M(bcrypt_cost)), "", kSecurity,
       "Cost of password hashes."},
      {"auth-token-ttl", FlagType::kUint, Uint(M(auth_token_ttl)), "", kSecurity,
       "Lifetime of simple tokens in seconds."},

      {"enable-pprof", FlagType::kBool, Bool(M(enable_pprof)), "", kLogging,
       "Serve profiles under /debug/pprof/."},
      {"metrics", FlagType::kString, String(M(metrics)), "", kLogging,
       "Detail of metrics: basic (default), or extensive to add gRPC latency histograms."},
      {"logger", FlagType::kString, String(M(logger)), "", kLogging, "Only zap is accepted."},
      {"log-outputs", FlagType::kStringList, List(M(log_outputs)), "", kLogging,
       "Comma-separated log destinations: default, stderr, stdout, systemd/journal or file paths."},
      {"log-level", FlagType::kString, String(M(log_level)), "", kLogging,
       "debug, info (default), warn, error, panic or fatal."},
      {"log-format", FlagType::kString, String(M(log_format)), "", kLogging,
       "json (default) or console."},
      {"enable-log-rotation", FlagType::kBool, Bool(M(enable_log_rotation)), "", kLogging,
       "Rotate the log file; --log-outputs must name exactly one."},
      {"log-rotation-config-json", FlagType::kString, String(M(log_rotation_json)), "", kLogging,
       "Log rotation as JSON: maxsize (MiB), maxage (days), maxbackups."},
      {"enable-distributed-tracing", FlagType::kBool, Bool(M(enable_distributed_tracing)), "",
       kLogging, "Export OpenTelemetry traces."},
      {"distributed-tracing-address", FlagType::kString, String(M(tracing_address)), "", kLogging,
       "Collector address."},
      {"distributed-tracing-service-name", FlagType::kString, String(M(tracing_service_name)), "",
       kLogging, "Service name of spans."},
      {"distributed-tracing-instance-id", FlagType::kString, String(M(tracing_instance_id)), "",
       kLogging, "Instance id of spans."},
      {"distributed-tracing-sampling-rate", FlagType::kInt, Int(M(tracing_sampling_rate)), "",
       kLogging, "Spans per million."},

      {"force-new-cluster", FlagType::kBool, Bool(M(force_new_cluster)), "", kUnsafe,
       "Remove all other members and continue as a cluster of one. Drop the flag afterwards."},
      {"unsafe-no-fsync", FlagType::kBool, Bool(M(unsafe_no_fsync)), "", kUnsafe,
       "Disable fsync. A power loss can destroy the data."},
      {"config-file", FlagType::kString, String(M(config_file)), "-", kUnsafe,
       "YAML configuration file; all other flags and variables are ignored."},
      {"version", FlagType::kBool, Bool(M(version)), "-", kUnsafe, "Print the version and exit."},
      {"engram-quota-counts-live-pages", FlagType::kBool, Bool(M(quota_counts_live_pages)), "",
       kUnsafe, "Count only pages in use against the quota, so that compaction alone frees space."},
      {"engram-auto-disarm-nospace", FlagType::kBool, Bool(M(auto_disarm_no_space)), "", kUnsafe,
       "Clear the NOSPACE alarm automatically once there is space again."},
      {"engram-auto-repair", FlagType::kBool, Bool(M(auto_repair)), "", kUnsafe,
       "Compare the db with the peers' at each start, and replace it with theirs if it is wrong."},
      {"engram-autopilot", FlagType::kBool, Bool(M(autopilot)), "", kUnsafe,
       "Handle incidents without an operator (default true). Turns on the corruption checks and "
       "the three flags above, unless they are given. With false, the member behaves as etcd."},
      {"engram-autopilot-credentials-file", FlagType::kString,
       String(M(autopilot_credentials_file)), "", kUnsafe,
       "File with USER:PASSWORD of a root user, with which a member replaces itself under auth."},
      {"engram-cluster-record", FlagType::kString, String(M(cluster_record)), "", kUnsafe,
       "File outside the data directory in which the member records its peers, so that it founds "
       "no new cluster after losing its data."},
      {"engram-statefulset", FlagType::kString, String(M(statefulset)), "", kUnsafe,
       "The StatefulSet of this pod, which then founds, joins and leaves its cluster by itself."},
      {"engram-pod-uid", FlagType::kString, String(M(pod_uid)), "", kUnsafe,
       "In a StatefulSet: the pod's UID. Only a pod that has served may lead without the API "
       "server."},
      {"engram-root-password-file", FlagType::kString, String(M(root_password_file)), "", kUnsafe,
       "In a StatefulSet: file with root's password. Auth is on before a client is served."},
      {"engram-backups", FlagType::kBool, Bool(M(backups)), "", kUnsafe,
       "In a StatefulSet: engram-keeper is configured, and is asked for backups."},
      {"engram-restore", FlagType::kString, String(M(restore)), "", kUnsafe,
       "In a StatefulSet: what to restore if no pod has data: latest (default), never, a time, a "
       "revision or a snapshot's absolute path."},
      {"engram-undo-until", FlagType::kString, String(M(undo_until)), "", kUnsafe,
       "In a StatefulSet: a point or a snapshot is restored only if the backups end by this time."},
      {"engram-scrub-interval", FlagType::kDuration, Duration(M(scrub_interval)), "", kUnsafe,
       "How often the db and the WAL are read from the disk and verified (default 24h)."},
      {"engram-salvage-db", FlagType::kBool, Bool(M(salvage_db)), "", kUnsafe,
       "Start a lone member without the damaged pages of its db. Their keys are lost."},
  };
  f.insert(f.end(), std::make_move_iterator(rest.begin()), std::make_move_iterator(rest.end()));
  for (const std::string_view name :
       {"cluster-active-size", "cluster-remove-delay", "cluster-sync-interval", "config", "force",
        "max-result-buffer", "max-retry-attempts", "peer-heartbeat-interval",
        "peer-election-timeout", "retry-interval", "snapshot", "v", "vv", "test.coverprofile",
        "test.outputdir"}) {
    f.push_back({name, FlagType::kIgnored, Ignore(), "-", "", ""});
  }
  AddExperimentalFlags(&f);
  return f;
}

std::string EnvironmentName(std::string_view flag) {
  std::string name = "ETCD_";
  for (const char c : flag) {
    name.push_back(c == '-' ? '_' : static_cast<char>(std::toupper(static_cast<unsigned char>(c))));
  }
  return name;
}

constexpr std::string_view kHiddenValue = "<hidden>";

// A flag's value as it may be logged. etcd's help offers USER:PASSWORD for --discovery-user.
std::string ShownValue(std::string_view flag, std::string_view value) {
  if (flag == "discovery-password") return std::string(kHiddenValue);
  const size_t colon = flag == "discovery-user" ? value.find(':') : std::string_view::npos;
  if (colon == std::string_view::npos) return std::string(value);
  return fmt::format("{}:{}", value.substr(0, colon), kHiddenValue);
}

ParseOutcome Refuse(std::string message, std::string_view program) {
  return {.exit_code = 2, .err = std::move(message) + "\n" + SynopsisText(program)};
}

}  // namespace

const std::vector<Flag>& Flags() {
  static const auto* const flags = new std::vector<Flag>(MakeFlags());
  return *flags;
}

const Flag* FindFlag(std::string_view name) {
  for (const Flag& flag : Flags()) {
    if (flag.name == name) return &flag;
  }
  return nullptr;
}

ParseOutcome ParseArguments(const std::vector<std::string>& args, std::string_view program,
                            Config* config) {
  size_t i = 0;
  for (; i < args.size(); ++i) {
    std::string_view arg = args[i];
    if (arg.size() < 2 || arg[0] != '-') break;
    if (arg == "--") {
      ++i;
      break;
    }
    arg.remove_prefix(arg.starts_with("--") ? 2 : 1);
    const size_t equals = arg.find('=');
    const std::string_view name = arg.substr(0, equals);
    if (name.empty() || name[0] == '-') return Refuse("bad flag syntax: " + args[i], program);
    if (name == "h" || name == "help") {
      return {.exit_code = 0, .out = HelpText(program), .err = SynopsisText(program)};
    }
    const Flag* flag = FindFlag(name);
    if (flag == nullptr)
      return Refuse(fmt::format("flag provided but not defined: -{}", name), program);
    std::string_view value;
    if (equals != std::string_view::npos) {
      value = arg.substr(equals + 1);
    } else if (flag->type == FlagType::kBool || flag->type == FlagType::kIgnored) {
      value = "true";
    } else if (i + 1 < args.size()) {
      value = args[++i];
    } else {
      return Refuse(fmt::format("flag needs an argument: -{}", name), program);
    }
    if (const absl::Status set = flag->set(*config, value); !set.ok()) {
      const bool boolean = flag->type == FlagType::kBool;
      return Refuse(
          fmt::format("invalid {}value {} for {}-{}: {}", boolean ? "boolean " : "",
                      base::GoQuote(value), boolean ? "" : "flag ", name, base::Message(set)),
          program);
    }
    config->given[std::string(name)] = true;
  }
  if (i < args.size()) {
    // Reported as a log line, as etcd does it.
    config->given["\n" + args[i]] = true;
  }
  return {};
}

absl::Status ApplyEnvironment(const std::vector<std::string>& environment, Config* config) {
  for (const std::string& entry : environment) {
    if (!entry.starts_with("ETCD_")) continue;
    const size_t equals = entry.find('=');
    const std::string name = entry.substr(0, equals);
    const std::string value = equals == std::string::npos ? "" : entry.substr(equals + 1);
    if (name == "ETCD_VERIFY" || name == "ETCD_UNSUPPORTED_ARCH" || name == "ETCD_CONFIG_FILE")
      continue;
    if (name == "ETCD_VERSION") {
      LOG_WARN("cannot set special environment variable", {"key", name}, {"value", value});
      continue;
    }
    const auto& flags = Flags();
    const auto flag = std::find_if(flags.begin(), flags.end(),
                                   [&](const Flag& f) { return EnvironmentName(f.name) == name; });
    if (flag == flags.end()) {
      LOG_WARN("unrecognized environment variable",
               {"environment-variable", base::ShownVariable(entry)});
      continue;
    }
    if (value.empty()) continue;
    if (config->IsGiven(std::string(flag->name))) {
      // A unit or a pod may set these variables.
      if (flag->name == "engram-autopilot" || flag->name == "engram-cluster-record") continue;
      base::Log(base::LogLevel::kFatal, "", base::CallerText("flags/flag.cc", __LINE__),
                "conflicting environment variable is shadowed by corresponding command-line flag "
                "(either unset "
                "environment variable or disable flag))",
                {{"environment-variable", name}});
      return absl::InvalidArgumentError("");
    }
    if (const absl::Status set = flag->set(*config, value); !set.ok()) {
      if (flag->name.starts_with(kExperimentalPrefix)) {  // etcd 3.7 starts with it, too
        LOG_WARN("ignored an invalid environment variable", {"environment-variable", entry});
        continue;
      }
      return base::MakeStatus(absl::StatusCode::kInvalidArgument, "invalid value {} for {}: {}",
                              base::GoQuote(value), name, base::Message(set));
    }
    config->given[std::string(flag->name)] = true;
    LOG_INFO("recognized and used environment variable", {"variable-name", name},
             {"variable-value", ShownValue(flag->name, value)});
  }
  return absl::OkStatus();
}

std::vector<std::string> WithoutSecrets(std::vector<std::string> args) {
  std::string previous;  // the flag whose value may come next
  for (std::string& arg : args) {
    arg = ShownValue(std::exchange(previous, {}), arg);
    const size_t begin = std::min(arg.find_first_not_of('-'), arg.size());
    if (begin == 0) continue;
    const size_t equals = arg.find('=');
    std::string name = arg.substr(begin, equals - begin);
    if (equals == std::string::npos) {
      previous = std::move(name);
    } else {
      arg.replace(equals + 1, std::string::npos, ShownValue(name, arg.substr(equals + 1)));
    }
  }
  return args;
}

std::string SynopsisText(std::string_view program) {
  return fmt::format(
      "Usage:\n\n"
      "  {0} [flags]\n    Start a server.\n\n"
      "  {0} gateway start [flags]\n    Forward TCP connections to a cluster.\n\n"
      "  {0} --version\n    Show the version.\n\n"
      "  {0} -h | --help\n    Show all flags.\n\n"
      "  {0} --config-file\n    Path to a configuration file; other flags and environment "
      "variables are ignored then,\n"
      "    except ETCD_ENGRAM_AUTOPILOT and ETCD_ENGRAM_CLUSTER_RECORD.\n",
      program);
}

std::string HelpText(std::string_view) {
  std::string out;
  std::string_view group;
  for (const Flag& flag : Flags()) {
    if (flag.type == FlagType::kIgnored) continue;
    if (flag.group != group) {
      group = flag.group;
      out += fmt::format("\n{}:\n", group);
    }
    out += fmt::format("  --{}\n    {}", flag.name, flag.help);
    if (const std::string successor = SuccessorOf(flag.name); !successor.empty())
      out += fmt::format("Use {}.", successor);
    const std::string_view reason = WhyIneffective(flag.name);
    out += reason.empty() ? "\n" : fmt::format(" No effect: {}.\n", reason);
  }
  return out +
         "\nEvery flag has an environment variable: ETCD_ and its name in upper case, '-' as "
         "'_'.\n";
}

}  // namespace engram
