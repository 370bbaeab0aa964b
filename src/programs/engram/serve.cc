#include "serve.h"

#include <algorithm>
#include <atomic>
#include <future>
#include <utility>

#include "absl/cleanup/cleanup.h"
#include "api/api.h"
#include "api/web_pages.h"
#include "auth/options.h"
#include "base/log.h"
#include "base/mutex.h"
#include "base/status.h"
#include "data_watch.h"
#include "discovery.h"
#include "experimental_flags.h"
#include "flags.h"
#include "host.h"
#include "in_pod.h"
#include "ineffective_flags.h"
#include "listeners.h"
#include "member/db_damage.h"
#include "member/wal_witness.h"
#include "membership_watch.h"
#include "net/held_bytes.h"
#include "net/http_route.h"
#include "net/loop.h"
#include "net/server.h"
#include "net/url_matcher.h"
#include "notify.h"
#include "peer/http_transport.h"
#include "peer_options.h"
#include "repair/repair.h"
#include "repair/service.h"
#include "repair/voucher.h"
#include "replace/cluster_record.h"
#include "replace/log_position.h"
#include "rescued_db.h"
#include "scrubber.h"
#include "self_replacement.h"
#include "server_options.h"
#include "space/pilot.h"
#include "space/report.h"
#include "wal/scan.h"

namespace engram {
namespace {

// How long a first start waits for the names in peer URLs to resolve.
constexpr base::Duration kResolvePatience = std::chrono::seconds(30);
// The least time between a failed repair and the next one, in election timeouts.
constexpr int kRepairRetryElections = 10;

// What the peer port serves: until there is a member, that there is none yet. The port is open from
// the beginning all the same: members that start together get an answer instead of a timeout, and a
// proxy in between has no connection to keep whose other end it could not reach.
class PeerDoor final : public net::HttpHandler {
 public:
  // `handler` outlives the listeners.
  void Open(net::HttpHandler& handler) { handler_.store(&handler, std::memory_order_release); }
  // Before the port opens. `callers` outlives the listeners.
  void NoteCallsIn(replace::Callers& callers) { callers_ = &callers; }
  // The same. Null outside a StatefulSet.
  void TellStateOf(const InPod* in_pod) { in_pod_ = in_pod; }
  void OnRequest(std::shared_ptr<net::HttpExchange> exchange) override {
    if (api::IsFromLocalBrowser(*exchange))
      return exchange->Respond(403, "text/plain; charset=utf-8", "this port is for members\n");
    if (in_pod_ != nullptr && in_pod_->Serves(*exchange)) return;
    if (callers_ != nullptr) callers_->Note(*exchange);
    if (net::HttpHandler* handler = handler_.load(std::memory_order_acquire)) {
      handler->OnRequest(std::move(exchange));
    } else {
      exchange->Respond(503, "text/plain; charset=utf-8", "the member is starting\n");
    }
  }

 private:
  std::atomic<net::HttpHandler*> handler_{nullptr};
  replace::Callers* callers_ = nullptr;
  const InPod* in_pod_ = nullptr;
};

// Whether a first start ended before the members that it had discovered were in the log. A log that
// cannot be read is reported when the member opens it.
bool IsUnfinishedDiscovery(const Config& config, const std::string& wal_dir) {
  if (config.discovery_endpoints.empty() && config.discovery_srv.empty()) return false;
  return !wal::HasState(base::PosixFiles(), wal_dir).value_or(true);
}

absl::Status AwaitUnlessInterrupted(std::future<absl::Status> result,
                                    const net::Interrupt& interrupt,
                                    const SelfReplacement* replacement = nullptr) {
  while (result.wait_for(std::chrono::milliseconds(50)) != std::future_status::ready) {
    if (interrupt.is_set()) return absl::CancelledError("interrupted");
    if (replacement != nullptr) RETURN_IF_ERROR(replacement->loss());
  }
  return result.get();
}

absl::Status DefragmentAtStart(mvcc::Backend& backend, uint64_t free_bytes_min,
                               const net::Interrupt& interrupt) {
  const mvcc::BackendSizes sizes = backend.sizes();
  if (sizes.file_bytes - sizes.in_use_bytes >= free_bytes_min) {
    std::promise<absl::Status> promise;
    std::future<absl::Status> result = promise.get_future();
    backend.StartDefragment(
        [set = std::move(promise)](const absl::Status& status) mutable { set.set_value(status); });
    absl::Status done = AwaitUnlessInterrupted(std::move(result), interrupt);
    // There is no room for the copy, or the leader's snapshot has replaced the db.
    const bool harmless = absl::IsResourceExhausted(done) || absl::IsAborted(done);
    if (!harmless || !backend.fatal_status().ok()) return done;
    LOG_WARN("starting without defragmentation", {"error", done});
    return absl::OkStatus();
  }
  LOG_INFO("Skipping defragmentation", {"current-db-size-bytes", sizes.file_bytes},
           {"current-db-size-in-use-bytes", sizes.in_use_bytes},
           {"bootstrap-defrag-threshold-bytes", free_bytes_min});
  return absl::OkStatus();
}

// For `engramctl cluster status`. `member` outlives the scrapes.
void ExportFitness(const member::Member& member, base::Metrics& metrics) {
  prometheus::Gauge& fitness =
      metrics.Gauge("engram_member_fitness", "0 if this member is fit to lead; higher is worse.");
  metrics.OnScrape(
      [&member, &fitness] { fitness.Set(static_cast<double>(member.status().fitness.load())); });
}

void ExportRepairs(const repair::History& repairs, base::Metrics& metrics) {
  const space::ActionCounter counter(metrics, base::SystemClock(), "repair");
  for (size_t i = 0; i < repairs.successes(); ++i) counter.Count(true);
  for (size_t i = 0; i < repairs.failures(); ++i) counter.Count(false);
  space::LastActionGauge(metrics, "repair")
      .Set(std::chrono::duration<double>(repairs.last_success()).count());
}

// A member that has caught up may be over its quota until it has finished the compactions of the
// log, and would refuse its first clients' writes.
absl::Status AwaitRoomFromCompactions(member::Member& member, const net::Interrupt& interrupt) {
  while (member.options().quota_counts_live_pages && !member.status().failed &&
         !member.HasRoom(1) && member.store().stats().compactions_running > 0) {
    if (interrupt.WaitFor(std::chrono::milliseconds(50)))
      return absl::CancelledError("interrupted");
  }
  return absl::OkStatus();
}

absl::StatusOr<uint64_t> RepairDb(const Config& config, const TlsServers& tls,
                                  const member::MemberOptions& member, const absl::Status& cause,
                                  const net::Interrupt& interrupt) {
  repair::Voucher voucher;
  net::LoopPool loop(1, "peer");
  net::Server server(loop);
  RETURN_IF_ERROR(
      ListenForPeers(server, config, tls, ConnectionQuotas(PlanForThisHost()), voucher));
  const auto connect = [&](const wal::Metadata& own) {
    return repair::NewHttpPeers(own, voucher.token(), PeerClientOptions(config), interrupt);
  };
  return repair::ReplaceDb(
      member, {.connect = connect, .db_contradicts_wal = member::kDbContradictsWal.IsOn(cause)});
}

}  // namespace

struct Server::Parts {
  base::Metrics metrics;
  std::unique_ptr<SelfReplacement> replacement;  // with autopilot only
  std::unique_ptr<Repeating> certificate_watch;
  std::unique_ptr<Repeating> data_watch;
  std::unique_ptr<Repeating> membership_watch;
  std::unique_ptr<Repeating> pod_watch;
  std::unique_ptr<net::UrlMatcher> url_matcher;
  std::unique_ptr<peer::HttpTransport> transport;
  std::unique_ptr<api::ServerMetrics> server_metrics;
  std::optional<member::MemberOptions> member_options;
  std::unique_ptr<replace::LogPositionFile> log_position;  // once the member has caught up
  mvcc::UsageMeter usage_meter;
  std::unique_ptr<space::Pilot> pilot;  // with autopilot only, like the next two
  std::unique_ptr<space::PeerRoute> pilot_route;
  std::unique_ptr<Repeating> pilot_ticks;
  std::unique_ptr<member::Member> member;
  std::unique_ptr<net::LoopPool> loops;
  std::unique_ptr<net::LoopPool> peer_loop;  // its own, so that no client delays a heartbeat
  std::unique_ptr<api::Api> api;
  std::unique_ptr<repair::Service> repair_service;
  std::unique_ptr<api::CorruptionChecker> corruption_checker;
  std::unique_ptr<Scrubber> scrubber;
  PeerDoor peer_door;
  base::Mutex clients_mutex;  // between the start and `data_watch`, for the next two
  bool clients_ended = false;
  std::unique_ptr<net::Server> client_server;
  std::unique_ptr<net::Server> peer_server;
  std::unique_ptr<net::Server> metrics_server;
  TlsServers tls;
  std::atomic<bool> removed{false};
  bool stopped = false;
};

Server::Server(Config config, std::vector<std::string> command_line,
               std::function<void(const absl::Status&)> fatal, std::function<void()> removed)
    : config_(std::move(config)),
      command_line_(std::move(command_line)),
      fatal_(std::move(fatal)),
      removed_(std::move(removed)),
      supervisor_({.repairs = config_.auto_repair && !config_.force_new_cluster,
                   .autopilot = config_.autopilot && !config_.force_new_cluster}),
      damage_(std::make_unique<DamageRecord>()) {}

Server::~Server() { Stop(); }

absl::Status Server::EnterPod() {
  ASSIGN_OR_RETURN(in_pod_, InPod::Create(config_, interrupted_));
  return absl::OkStatus();
}

void Server::AwaitStop(const std::function<bool()>& has_ended) {
  if (in_pod_ != nullptr) in_pod_->AwaitStop(has_ended);
}

absl::Status Server::Run() {
  using replace::Action;
  Config given = config_;    // a start fills in what it generates
  given.salvage_db = false;  // the operator agreed to one loss, not to later ones
  for (absl::Status loss;; config_ = given) {
    absl::Status ended = Start();
    const bool served = ended.ok();
    if (SelfReplacement* const replacement = parts_->replacement.get()) {
      if (served) ended = replacement->AwaitLoss(*parts_->member);
      // Any other error may only follow from it.
      if (!replacement->loss().ok()) ended = replacement->loss();
    }
    if (ended.ok() || interrupted_.is_set()) return ended;

    const replace::Ending ending{.fault = member::FaultOf(ended), .served = served};
    if (ending.fault == member::Fault::kDamagedDb || ending.fault == member::Fault::kWrongDb)
      damage_->Note(DamageRecord::kDb);
    parts_->removed = true;  // it completes no call
    const Action action = supervisor_.OnEnd(ending, [&] {
      ended = Repair(ended);
      return ended.ok();
    });
    if (interrupted_.is_set()) return ended;
    if (action == Action::kRefuse) return Refuse(ended, loss);
    if (ending.fault == member::Fault::kDisputedDb) {
      LOG_WARN("autopilot restarts the member to check a db that it has received",
               {"error", ended});
    } else if (ending.fault == member::Fault::kLostPeers) {
      LOG_WARN("autopilot restarts the member as a cluster of one", {"error", ended});
    } else if (action == Action::kReopen) {
      LOG_ERROR("the db file is damaged; autopilot restarts the member to repair it",
                {"error", ended});
    } else if (const std::optional<replace::Cause> cause = supervisor_.loss()) {
      LOG_WARN("this member's data is lost; autopilot tries to replace the member",
               {"cause", replace::CauseName(*cause)}, {"error", ended});
      loss = ended;
    }
    Stop();
  }
}

absl::Status Server::Refuse(const absl::Status& error, const absl::Status& loss) {
  if (!supervisor_.loss().has_value()) return error;
  if (supervisor_.loss() != replace::Cause::kRemoved) {
    return base::MakeStatus(error.code(), "{}. The start had failed because: {}",
                            base::Message(error), base::Message(loss));
  }
  LOG_WARN("this member was removed", {"error", error});
  removed_();
  interrupted_.WaitFor(std::chrono::minutes(1));
  return error;
}

absl::Status Server::Repair(const absl::Status& cause) {
  LOG_WARN("this member's data is wrong; fetching the db from a peer", {"error", cause});
  Stop();
  const base::Clock& clock = base::SystemClock();
  const base::Duration pause = repairs_.PauseAt(clock.Monotonic());
  // Otherwise the replacement has waited for that long.
  if (pause.count() > 0 && !supervisor_.awaits_repair()) {
    LOG_WARN("the db keeps needing repairs; waiting before the next one. Check the disk and memory",
             {"wait-seconds", std::chrono::duration_cast<std::chrono::seconds>(pause).count()});
    if (interrupted_.WaitFor(pause)) return absl::CancelledError("interrupted");
  }
  const absl::StatusOr<uint64_t> replaced =
      RepairDb(config_, parts_->tls, *parts_->member_options, cause, interrupted_);
  repairs_.Note(clock, replaced.ok());
  if (replaced.ok()) return absl::OkStatus();
  return base::MakeStatus(cause.code(), "automatic repair failed: {}. It was needed because: {}",
                          base::Message(replaced.status()), base::Message(cause));
}

absl::Status Server::Start() {
  parts_ = std::make_unique<Parts>();
  Parts& p = *parts_;
  ASSIGN_OR_RETURN(const Retention retention, ParseRetention(config_));
  ASSIGN_OR_RETURN(const auto gates, ResolveFeatureGates(config_.feature_gates));
  ASSIGN_OR_RETURN(const auth::Options auth_options, AuthOptionsOf(config_));
  const bool initialized = base::Exists(base::PosixFiles(), config_.data_dir + "/member");
  // What says how a cluster begins counts for nothing once there is a log.
  const std::string wal_dir =
      config_.wal_dir.empty() ? config_.data_dir + "/member/wal" : config_.wal_dir;
  const auto log = wal::HasLog(base::PosixFiles(), wal_dir);
  const bool has_log = log.ok() && *log;
  LOG_INFO("Initialize and start etcd server", {"data-dir", config_.data_dir},
           {"dir-type", initialized ? "member" : "empty"});
  ASSIGN_OR_RETURN(p.tls, SetUpTls(&config_));
  // Before discovery, which cannot take a registration back.
  RETURN_IF_ERROR(CheckListenUrls(config_));
  RETURN_IF_ERROR(ChoosePeerLocalAddress(gates, &config_));
  if (!has_log || IsUnfinishedDiscovery(config_, wal_dir))
    RETURN_IF_ERROR(DiscoverCluster(interrupted_, &config_));
  p.url_matcher = std::make_unique<net::UrlMatcher>(has_log ? base::Duration{} : kResolvePatience,
                                                    interrupted_);
  net::UrlMatcher at_restart(std::chrono::milliseconds(500), interrupted_);
  auto cluster = InitialCluster(config_, has_log ? at_restart : *p.url_matcher);
  if (!cluster.ok()) {
    if (!has_log) return cluster.status();
    cluster = std::map<std::string, std::vector<std::string>>();
  }
  LogConfig(config_, gates, initialized);
  for (const auto& [flag, given] : config_.given) {
    if (const std::string successor = SuccessorOf(flag); !successor.empty())
      LOG_WARN("flag is deprecated", {"flag", "--" + flag}, {"use", successor});
  }
  for (const IneffectiveSetting& setting : IneffectiveSettings(config_, gates))
    LOG_WARN("flag has no effect", {"flag", setting.flag}, {"reason", setting.reason});

  p.server_metrics =
      std::make_unique<api::ServerMetrics>(p.metrics, MetricsOptionsOf(config_, gates));
  if (config_.autopilot && !config_.force_new_cluster) {
    p.replacement = std::make_unique<SelfReplacement>(
        config_, interrupted_, in_pod_ == nullptr ? nullptr : &in_pod_->pod());
    p.peer_door.NoteCallsIn(p.replacement->callers());
    p.peer_door.TellStateOf(in_pod_.get());
  }
  p.server_metrics->on_fatal = [this, &p](const absl::Status& error) {
    if (p.replacement == nullptr || !p.replacement->TakesFatal(error)) fatal_(error);
  };
  p.server_metrics->on_removed = [this, &p] {
    p.removed = true;
    if (p.replacement != nullptr && p.replacement->TakesRemoval()) return;
    removed_();
  };

  p.certificate_watch = WatchCertificates(p.tls.files, p.metrics);
  ExportLostLogLines(p.metrics);
  if (config_.auto_repair) ExportRepairs(repairs_, p.metrics);
  const ConnectionQuotas quotas(PlanForThisHost());
  net::HttpRoute::connections_max = quotas.plan.calls_per_peer;
  net::held_bytes_max = config_.max_buffered_bytes;
  p.transport = std::make_unique<peer::HttpTransport>(TransportOptionsOf(config_, p.metrics));
  p.loops = std::make_unique<net::LoopPool>(quotas.plan.io_threads);
  p.peer_loop = std::make_unique<net::LoopPool>(1, "peer");
  p.peer_server = std::make_unique<net::Server>(*p.peer_loop);
  RETURN_IF_ERROR(ListenForPeers(*p.peer_server, config_, p.tls, quotas, p.peer_door));
  p.member_options =
      MemberOptionsOf(config_, retention, gates, *std::move(cluster), *p.url_matcher);
  RETURN_IF_ERROR(CheckNoRescuedDb(*p.member_options));
  ASSIGN_OR_RETURN(const bool joins_anew, PrepareReplacement());
  RETURN_IF_ERROR(replace::CheckMayFound(*p.member_options));
  auto checks = CorruptionCheckOptionsOf(config_, gates, has_log && !joins_anew);
  checks.exit = p.server_metrics->on_fatal;
  p.member_options->checks_db_at_start = checks.at_start;
  p.member_options->confirms_db_copies = HasCorruptionChecks(config_, gates);
  p.member_options->reopens_on_disputed_db =
      p.replacement != nullptr &&
      CorruptionCheckOptionsOf(config_, gates, /*restarted=*/true).at_start;
  if (config_.autopilot) p.member_options->usage_meter = &p.usage_meter;
  RETURN_IF_ERROR(OpenMember());
  if (in_pod_ != nullptr) p.pod_watch = in_pod_->Watch(*p.member, p.server_metrics->on_fatal);
  // It may lead from now on, but serves no client until it has been defragmented and checked.
  p.member->lessor().HoldAll();
  const auto end_clients = [&p] {
    const base::MutexLock lock(p.clients_mutex);
    p.clients_ended = true;
    if (p.client_server != nullptr) p.client_server->Shutdown({});
  };
  ASSIGN_OR_RETURN(p.data_watch, WatchDataFiles(*p.member, p.metrics, end_clients, fatal_));
  p.scrubber = std::make_unique<Scrubber>(*p.member, config_.scrub_interval, *damage_, p.metrics);
  api::ApiOptions api_options = ApiOptionsOf(config_, auth_options);
  if (config_.autopilot) {
    p.pilot = std::make_unique<space::Pilot>(*p.member, p.usage_meter, p.metrics);
    api_options.admission = &p.pilot->admission();
  }
  p.api = std::make_unique<api::Api>(*p.member, *p.loops, *p.server_metrics, p.metrics,
                                     std::move(api_options),
                                     HttpOptionsOf(config_, command_line_, *p.transport));
  // Probes and metrics must not wait for a quorum.
  if (!config_.listen_metrics_urls.empty()) {
    p.metrics_server = std::make_unique<net::Server>(*p.loops);
    RETURN_IF_ERROR(ListenForMetrics(*p.metrics_server, config_, p.tls, quotas, *p.api));
  }

  // The others are needed to get ready, and forward renewals if this member leads before that.
  net::HttpHandler* peer_http = &p.api->peer_http();
  if (p.pilot != nullptr) {
    p.pilot_route = std::make_unique<space::PeerRoute>(
        p.member->cluster_id(), [&p] { return p.pilot->own_state(); }, *peer_http);
    peer_http = p.pilot_route.get();
  }
  p.repair_service = std::make_unique<repair::Service>(
      *p.member,
      repair::OwnIdentity{.peer_urls = p.member_options->peer_urls,
                          .client = PeerClientOptions(config_)},
      *peer_http);
  p.peer_door.Open(*p.repair_service);

  if (config_.bootstrap_defrag_threshold_mb > 0)
    RETURN_IF_ERROR(DefragmentAtStart(p.member->backend(),
                                      config_.bootstrap_defrag_threshold_mb << 20, interrupted_));

  p.corruption_checker =
      std::make_unique<api::CorruptionChecker>(*p.member, p.metrics, std::move(checks));
  RETURN_IF_ERROR(AwaitUnlessInterrupted(p.corruption_checker->StartResult(), interrupted_,
                                         p.replacement.get()));
  p.log_position = std::make_unique<replace::LogPositionFile>(*p.member_options);
  p.membership_watch = WatchMembership(config_, *p.member, *p.log_position, p.metrics);
  if (p.replacement != nullptr) {
    RETURN_IF_ERROR(p.replacement->Finish(*p.member));
    ExportReplacements(*p.member_options, p.metrics);
  }
  RETURN_IF_ERROR(AwaitRoomFromCompactions(*p.member, interrupted_));
  ExportFitness(*p.member, p.metrics);
  if (p.pilot != nullptr)
    p.pilot_ticks = std::make_unique<Repeating>(p.pilot->Tick(), [&p] { return p.pilot->Tick(); });
  p.api->MarkStarted();
  {
    const base::MutexLock lock(p.clients_mutex);
    if (p.clients_ended)
      return absl::FailedPreconditionError("the WAL was replaced during the start");
    p.client_server = std::make_unique<net::Server>(*p.loops);
    RETURN_IF_ERROR(ListenForClients(*p.client_server, config_, p.tls, quotas, *p.api));
  }
  p.member->lessor().ReleaseAll(p.member_options->election_timeout());
  LOG_INFO("ready to serve client requests");
  NotifyReady();
  return absl::OkStatus();
}

absl::StatusOr<bool> Server::PrepareReplacement() {
  Parts& p = *parts_;
  if (p.replacement == nullptr) return false;
  opening_member_ = true;  // this too waits for the lock of the db file
  const absl::Cleanup opened = [this] { opening_member_ = false; };
  if (interrupted_.is_set()) return absl::CancelledError("interrupted");
  const base::Duration repair_pause =
      std::max(repairs_.PauseAt(base::SystemClock().Monotonic()),
               kRepairRetryElections * p.member_options->election_timeout());
  const auto prepare = [&p](auto loss, auto patience) {
    return p.replacement->Prepare(loss, patience, &*p.member_options);
  };
  ASSIGN_OR_RETURN(const replace::StartKind kind, supervisor_.Prepare(repair_pause, prepare));
  return kind == replace::StartKind::kJoin;
}

absl::Status Server::OpenMember() {
  Parts& p = *parts_;
  opening_member_ = true;
  const absl::Cleanup opened = [this] { opening_member_ = false; };
  if (interrupted_.is_set()) return absl::CancelledError("interrupted");
  if (config_.salvage_db) RETURN_IF_ERROR(member::SalvageDb(*p.member_options));
  RETURN_IF_ERROR(replace::CheckNoOlderCopy(*p.member_options));
  ASSIGN_OR_RETURN(p.member,
                   member::Member::Start(*p.member_options, *p.transport, *p.server_metrics));
  return absl::OkStatus();
}

bool Server::Interrupt() {
  interrupted_.Set();
  return !opening_member_;
}

void Server::Stop() {
  if (parts_ == nullptr || parts_->stopped) return;
  Parts& p = *parts_;
  p.stopped = true;
  LOG_INFO("closing etcd server", {"name", config_.name}, {"data-dir", config_.data_dir});
  constexpr base::Duration kGrace = std::chrono::milliseconds(500);
  p.pod_watch.reset();
  if (in_pod_ != nullptr) in_pod_->pod().OnClosed();
  p.data_watch.reset();
  p.membership_watch.reset();
  p.corruption_checker.reset();
  p.pilot_ticks.reset();
  if (p.member != nullptr) p.member->HandOverLeadership();
  if (p.client_server != nullptr) {
    p.client_server->Drain();
    if (!p.removed) p.api->WaitForShortCalls();  // a removed member completes none
  }
  for (auto* server : {&p.client_server, &p.metrics_server}) {
    if (*server != nullptr) (*server)->Shutdown(kGrace);
  }
  // After the clients, whose running calls need the peers. Streams between members never end by
  // themselves: they are cut.
  if (p.peer_server != nullptr) p.peer_server->Shutdown({});
  if (p.repair_service != nullptr) p.repair_service->Stop();
  if (p.api != nullptr) p.api->StopHelpers();
  p.scrubber.reset();
  if (p.member != nullptr) {
    const absl::Status stopped = p.member->Stop();
    if (!stopped.ok()) LOG_ERROR("failed to commit the db file at shutdown", {"error", stopped});
  }
  if (p.log_position != nullptr && p.log_position->is_open()) {
    const absl::Status noted = UpdateLogPosition(*p.member, *p.log_position);
    if (!noted.ok()) LOG_WARN("cannot record the position of the log", {"error", noted});
  }
  if (p.loops != nullptr) p.loops->Stop();
  if (p.peer_loop != nullptr) p.peer_loop->Stop();
  p.client_server.reset();
  p.metrics_server.reset();
  p.peer_server.reset();
  p.api.reset();
  p.member.reset();
  p.certificate_watch.reset();
  LOG_INFO("closed etcd server", {"name", config_.name}, {"data-dir", config_.data_dir});
}

}  // namespace engram
