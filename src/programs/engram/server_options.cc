#include "server_options.h"

#include <algorithm>
#include <utility>

#include "auth/password.h"
#include "base/log.h"
#include "base/status.h"
#include "cluster/membership.h"
#include "peer_options.h"
#include "serve.h"

namespace engram {

absl::StatusOr<std::map<std::string, std::vector<std::string>>> InitialCluster(
    const Config& config, net::UrlMatcher& matcher) {
  ASSIGN_OR_RETURN(auto cluster, cluster::ParseInitialCluster(config.initial_cluster));
  const auto own = cluster.find(config.name);
  if (own == cluster.end()) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "couldn't find local name \"{}\" in the initial cluster configuration",
                            config.name);
  }
  std::vector<std::string> listed = own->second;
  std::vector<std::string> advertised = base::UrlTexts(config.initial_advertise_peer_urls);
  std::sort(listed.begin(), listed.end());
  std::sort(advertised.begin(), advertised.end());
  if (matcher.SameUrls(listed, advertised)) return cluster;
  std::string named;
  for (const std::string& url : listed)
    named += (named.empty() ? "" : ",") + config.name + "=" + url;
  const std::string urls = base::JoinUrls(config.initial_advertise_peer_urls, ",");
  return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                          "--initial-cluster has {} but missing from "
                          "--initial-advertise-peer-urls={} (resolved urls: \"{}\" != \"{}\")",
                          named, urls, urls, fmt::format("{}", listed.front()));
}

member::MemberOptions MemberOptionsOf(const Config& config, const Retention& retention,
                                      const std::vector<FeatureGate>& gates,
                                      std::map<std::string, std::vector<std::string>> cluster,
                                      net::UrlMatcher& matcher) {
  member::MemberOptions o;
  o.name = config.name;
  o.data_dir = config.data_dir;
  o.wal_dir = config.wal_dir;
  o.peer_urls = base::UrlTexts(config.initial_advertise_peer_urls);
  o.client_urls = base::UrlTexts(config.advertise_client_urls);
  o.initial_cluster = std::move(cluster);
  o.cluster_token = config.initial_cluster_token;
  o.cluster_record = config.cluster_record;
  o.force_new_cluster = config.force_new_cluster;
  o.join_existing = config.initial_cluster_state == "existing";
  o.same_urls = [&matcher](const auto& a, const auto& b) { return matcher.SameUrls(a, b); };
  o.tick = config.tick();
  o.skip_quiet_heartbeats = !config.IsGiven("heartbeat-interval");
  o.probes_silent_leader =
      !config.IsGiven("heartbeat-interval") && !config.IsGiven("election-timeout");
  o.election_ticks = static_cast<int>(config.election_ms / config.heartbeat_ms);
  o.pre_vote = config.pre_vote;
  o.downgrade_check_time = config.downgrade_check_time;
  o.initial_election_tick_advance = config.initial_election_tick_advance;
  o.snapshot_count = config.snapshot_count == 0 ? 10000 : config.snapshot_count;
  o.snapshot_catchup_entries = config.snapshot_catchup_entries;
  o.strict_reconfig_check = config.strict_reconfig_check;
  o.max_learners = static_cast<size_t>(config.max_learners);
  o.max_wals = config.max_wals;
  o.max_snapshots = config.max_snapshots;
  o.max_request_bytes = config.max_request_bytes;
  o.proposal_queue_bytes_max = config.max_proposal_queue_bytes;
  o.pending_bytes_max = config.max_pending_bytes;
  o.quota_bytes = config.quota_backend_bytes;
  o.quota_counts_live_pages = config.quota_counts_live_pages;
  o.auto_disarm_no_space = config.auto_disarm_no_space;
  o.backend_batch_interval = config.backend_batch_interval;
  o.backend_batch_limit =
      config.backend_batch_limit > 0 ? static_cast<uint64_t>(config.backend_batch_limit) : 0;
  o.compaction_batch_limit =
      config.compaction_batch_limit > 0 ? static_cast<uint64_t>(config.compaction_batch_limit) : 0;
  o.compaction_sleep = config.compaction_sleep_interval;
  o.no_fsync = config.unsafe_no_fsync;
  o.auto_compaction_mode = config.auto_compaction_mode == "revision"
                               ? member::AutoCompactionMode::kRevision
                               : member::AutoCompactionMode::kPeriodic;
  o.auto_compaction_period = retention.period;
  o.auto_compaction_revisions = retention.revisions;
  o.lease_checkpoints = IsEnabled(gates, "LeaseCheckpoint");
  constexpr uint64_t kTokenSecondsMax = 100ULL * 365 * 86400;  // expiry times must not overflow
  if (config.auth_token_ttl > 0)
    o.auth_token_ttl = std::chrono::seconds(std::min(config.auth_token_ttl, kTokenSecondsMax));
  o.version = kEtcdVersion;
  o.files = &base::PosixFiles();
  o.clock = &base::SystemClock();
  o.random = &base::SystemRandom();
  return o;
}

absl::StatusOr<auth::Options> AuthOptionsOf(const Config& config) {
  std::vector<std::string> ignored;
  auto options = auth::ParseTokenFlag(config.auth_token, base::PosixFiles(), &ignored);
  if (!options.ok()) return base::Annotate(options.status(), "invalid auth options: --auth-token");
  if (!ignored.empty()) LOG_WARN("unknown --auth-token options", {"keys", ignored});
  if (config.bcrypt_cost >= auth::kBcryptCostMin && config.bcrypt_cost <= auth::kBcryptCostMax) {
    options->bcrypt_cost = static_cast<int>(config.bcrypt_cost);
  } else {
    LOG_WARN("use default bcrypt cost instead of the invalid given cost",
             {"min-cost", auth::kBcryptCostMin}, {"max-cost", auth::kBcryptCostMax},
             {"default-cost", options->bcrypt_cost}, {"given-cost", config.bcrypt_cost});
  }
  options->certificate_names_user = config.client_tls.client_cert_auth;
  return options;
}

peer::HttpTransportOptions TransportOptionsOf(const Config& config, base::Metrics& metrics) {
  peer::HttpTransportOptions options;
  options.version = kEtcdVersion;
  options.peer_urls = base::UrlTexts(config.initial_advertise_peer_urls);
  options.client = PeerClientOptions(config);
  options.read_timeout = config.raft_read_timeout;
  options.write_timeout = config.raft_write_timeout;
  options.metrics = peer::PeerMetrics(&metrics);
  return options;
}

api::MetricsOptions MetricsOptionsOf(const Config& config, const std::vector<FeatureGate>& gates) {
  std::vector<std::pair<std::string, std::pair<bool, std::string>>> features;
  for (const FeatureGate& gate : gates)
    features.push_back({std::string(gate.name), {gate.enabled, std::string(gate.stage)}});
  return {.version = kEtcdVersion,
          .engram_version = ENGRAM_VERSION,
          .extensive = config.metrics == "extensive",
          .warning_apply_duration = config.warning_apply_duration,
          .features = std::move(features)};
}

api::ApiOptions ApiOptionsOf(const Config& config, const auth::Options& auth_options) {
  const base::Duration progress = config.watch_progress_notify_interval > base::Duration{}
                                      ? config.watch_progress_notify_interval
                                      : std::chrono::minutes(10);
  return {.version = kEtcdVersion,
          .max_request_bytes = config.max_request_bytes,
          .max_txn_ops = config.max_txn_ops,
          .max_watchers = config.max_watchers,
          .watch_progress_interval = progress,
          .warning_unary_duration = config.warning_unary_duration > base::Duration{}
                                        ? config.warning_unary_duration
                                        : std::chrono::milliseconds(300),
          .auth = auth_options};
}

api::HttpOptions HttpOptionsOf(const Config& config, const std::vector<std::string>& command_line,
                               peer::HttpTransport& transport) {
  return {.gateway = config.enable_grpc_gateway,
          .cors = config.cors,
          .host_whitelist = config.host_whitelist,
          .debug_endpoints = base::LogEnabled(base::LogLevel::kDebug),
          .command_line = command_line,
          .raft = &transport};
}

void LogConfig(const Config& c, const std::vector<FeatureGate>& gates, bool initialized) {
  std::string gate_text;
  for (const FeatureGate& gate : gates) {
    gate_text += fmt::format("{}{}={}", gate_text.empty() ? "" : ",", gate.name, gate.enabled);
  }
  LOG_INFO(
      "starting an etcd server", {"etcd-version", kEtcdVersion}, {"engram-version", ENGRAM_VERSION},
      {"member-initialized", initialized}, {"name", c.name}, {"data-dir", c.data_dir},
      {"wal-dir", c.wal_dir}, {"wal-dir-dedicated", c.wal_dir},
      {"member-dir", c.data_dir + "/member"}, {"force-new-cluster", c.force_new_cluster},
      {"heartbeat-interval", base::DurationText(std::chrono::milliseconds(c.heartbeat_ms))},
      {"election-timeout", base::DurationText(std::chrono::milliseconds(c.election_ms))},
      {"initial-election-tick-advance", c.initial_election_tick_advance},
      {"snapshot-count", c.snapshot_count}, {"max-wals", c.max_wals},
      {"max-snapshots", c.max_snapshots}, {"snapshot-catchup-entries", c.snapshot_catchup_entries},
      {"initial-advertise-peer-urls", base::UrlTexts(c.initial_advertise_peer_urls)},
      {"listen-peer-urls", base::UrlTexts(c.listen_peer_urls)},
      {"advertise-client-urls", base::UrlTexts(c.advertise_client_urls)},
      {"listen-client-urls", base::UrlTexts(c.listen_client_urls)},
      {"listen-metrics-urls", base::UrlTexts(c.listen_metrics_urls)}, {"cors", c.cors},
      {"host-whitelist", c.host_whitelist}, {"initial-cluster", c.initial_cluster},
      {"initial-cluster-state", c.initial_cluster_state},
      {"initial-cluster-token", c.initial_cluster_token},
      {"quota-backend-bytes", c.quota_backend_bytes}, {"max-request-bytes", c.max_request_bytes},
      {"max-concurrent-streams", c.max_concurrent_streams}, {"pre-vote", c.pre_vote},
      {"feature-gates", gate_text}, {"auto-compaction-mode", c.auto_compaction_mode},
      {"auto-compaction-retention", c.auto_compaction_retention}, {"max-learners", c.max_learners},
      {"v2-deprecation", "write-only"});
}

}  // namespace engram
