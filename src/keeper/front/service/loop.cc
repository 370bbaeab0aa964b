#include "service/loop.h"

#include <fmt/format.h>
#include <signal.h>

#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "agent/cluster_agent.h"
#include "base/free_memory.h"
#include "base/log.h"
#include "base/metrics.h"
#include "base/status.h"
#include "dashboard/access.h"
#include "dashboard/server.h"
#include "http_api/metrics.h"
#include "http_api/socket_server.h"
#include "maintenance/scratch.h"
#include "net/http.h"
#include "net/loop.h"
#include "net/server.h"
#include "ops/error.h"
#include "repository/guard_names.h"
#include "repository/notes.h"
#include "service/audit_job.h"
#include "service/dead_man_job.h"
#include "service/deletion_alarm.h"
#include "service/index_job.h"
#include "service/recovery_job.h"
#include "service/setup_job.h"
#include "service/verdict_jobs.h"

namespace service {
namespace {

// /metrics and /healthz.
class Endpoints final : public net::HttpHandler {
 public:
  explicit Endpoints(base::Metrics& metrics) : metrics_(metrics) {}
  void OnRequest(std::shared_ptr<net::HttpExchange> exchange) override {
    if (exchange->path() == "/metrics") {
      exchange->Respond(200, "text/plain; version=0.0.4; charset=utf-8", metrics_.Scrape());
    } else if (exchange->path() == "/healthz") {
      exchange->Respond(200, "text/plain; charset=utf-8", "ok\n");
    } else {
      exchange->Respond(404, "text/plain; charset=utf-8", "404 page not found\n");
    }
  }

 private:
  base::Metrics& metrics_;
};

absl::StatusOr<net::ListenAddress> ParseListen(const std::string& listen) {
  const size_t colon = listen.rfind(':');
  if (colon == std::string::npos) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument, "listen {}: no port", listen);
  }
  std::string host = listen.substr(0, colon);
  if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
  return net::ListenAddress::Tcp(host, static_cast<uint16_t>(std::stoul(listen.substr(colon + 1))));
}

// The log and the spool are open from the start. A new process continues as a new writer.
absl::Status CheckStateIsInPlace(const base::File& lock, const agent::Context& context,
                                 const catalog::Timeline& timeline) {
  const std::string spool = base::JoinPath(context.PathOf(repository::kSpoolName), timeline.Name());
  const auto is_gone = [&](const std::string& path) {
    return timeline != catalog::Timeline() &&
           absl::IsNotFound(context.env.files.Stat(path).status());
  };
  if (lock.IsInPlace().value_or(true) && !is_gone(spool) &&
      !is_gone(repository::LogsDir(context.config))) {
    return absl::OkStatus();
  }
  return base::MakeStatus(absl::StatusCode::kUnavailable,
                          "files in {} were removed while the daemon ran: start it again",
                          context.config.state_dir);
}

// Returns at a signal, or with the failure after which only a new process can go on.
absl::Status AwaitEnd(const sigset_t& signals, const base::File& lock,
                      const std::vector<std::unique_ptr<agent::ClusterAgent>>& agents) {
  constexpr timespec kLookEverySecond = {.tv_sec = 1, .tv_nsec = 0};
  constexpr uint64_t kLooksBetweenTrims = 10;
  for (uint64_t looks = 1;; ++looks) {
    if (const int taken = sigtimedwait(&signals, nullptr, &kLookEverySecond); taken > 0) {
      LOG_INFO("stopping", {"signal", taken});
      return absl::OkStatus();
    }
    for (const auto& one : agents) {
      const agent::AgentState state = one->report().state;
      RETURN_IF_ERROR(base::Annotate(state.fatal, state.cluster));
      RETURN_IF_ERROR(CheckStateIsInPlace(lock, one->context(), state.timeline));
    }
    if (looks % kLooksBetweenTrims == 0) base::GiveBackFreeMemory();
  }
}

// Null if none is configured or it cannot start, which is no reason to stop taking backups.
std::unique_ptr<dashboard::Server> StartDashboard(const dashboard::Source& source) {
  if (!source.config.dashboard.has_value()) return nullptr;
  const config::Dashboard& settings = *source.config.dashboard;
  const auto token = dashboard::ReadToken(source.env.files, settings.token_file);
  auto server = token.ok() ? dashboard::Server::Start(source, settings, *token) : token.status();
  if (!server.ok()) {
    LOG_ERROR("cannot serve the dashboard", {"error", server.status()});
    return nullptr;
  }
  LOG_INFO("serving the dashboard", {"url", (*server)->url()});
  return *std::move(server);
}

}  // namespace

absl::Status Run(repository::Environment env, const config::Config& config, Options options) {
  // Blocked before any thread is made, so that only AwaitEnd gets them.
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGTERM);
  sigaddset(&signals, SIGINT);
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  ::signal(SIGPIPE, SIG_IGN);

  // One daemon for a state directory: two would write one log.
  const absl::Status made = base::MakeDirectories(env.files, config.state_dir, 0700);
  if (!made.ok()) return ops::WithExit(ops::kUsage, made);
  const std::string lock_path = base::JoinPath(config.state_dir, "daemon.lock");
  const auto lock = env.files.Open(lock_path, {.write = true, .create = true});
  if (!lock.ok()) return ops::WithExit(ops::kUsage, lock.status());
  const auto locked = (*lock)->TryLock(base::LockKind::kFlockExclusive);
  if (!locked.ok()) return ops::WithExit(ops::kUsage, locked.status());
  if (!*locked) {
    return ops::Failure(ops::kUnsafe, fmt::format("another daemon uses {}", config.state_dir));
  }

  maintenance::ScratchFolder::Sweep(env, config.state_dir);

  base::Metrics metrics;
  std::atomic<bool> stopping = false;
  std::vector<std::unique_ptr<agent::ClusterAgent>> agents;
  std::vector<std::function<void()>> verdict_notes;
  for (const config::Cluster& cluster : config.clusters) {
    const DeletionAlarm alarm(env, config, cluster, metrics);
    options.agent.on_revision = alarm.Observer();
    auto created = agent::ClusterAgent::Create(env, config, cluster, options.agent);
    if (!created.ok()) {
      return ops::Failure(ops::kKey,
                          fmt::format("{}: {}", cluster.name, base::Message(created.status())));
    }
    (*created)->AddJob(alarm.SaveJob());
    (*created)->AddJob(AuditJob(env, config, cluster, stopping));
    if (auto job = IndexJob(env, config, cluster, stopping)) {
      (*created)->AddJob(*std::move(job));
    }
    (*created)->AddJob(RecoveryJob(env, config, cluster));
    (*created)->AddJob(SetupJob(env, config, cluster, **created, stopping));
    const auto note = AddVerdictJobs(**created, stopping);
    if (!note.ok()) return ops::WithExit(ops::kKey, note.status());
    verdict_notes.push_back(*note);
    if (cluster.heartbeat_url.given()) (*created)->AddJob(DeadManJob(**created, stopping));
    agents.push_back(*std::move(created));
  }

  http_api::ExportMetrics(agents, metrics);
  const auto address = ParseListen(config.listen);
  if (!address.ok()) return ops::WithExit(ops::kUsage, address.status());
  net::LoopPool loops(1, "http");
  Endpoints endpoints(metrics);
  net::Server server(loops);
  const auto listener = server.Listen({.address = *address, .http = &endpoints});
  if (!listener.ok()) return ops::WithExit(ops::kUsage, listener.status());
  // Scheduled backups do not need the socket, so they go on without it.
  auto api = http_api::SocketServer::Start(env, config, agents);
  if (!api.ok()) {
    LOG_ERROR("cannot listen on the socket, so `backup` and `bundle take` will time out",
              {"error", api.status()});
  }
  LOG_INFO("started", {"clusters", static_cast<uint64_t>(agents.size())},
           {"metrics", (*listener)->address()});

  const std::unique_ptr<dashboard::Server> pages =
      StartDashboard({.env = env, .config = config, .flags = std::move(options.source_flags)});
  std::vector<std::thread> threads;
  threads.reserve(agents.size());
  for (const auto& one : agents) threads.emplace_back([&one] { one->Run(); });
  absl::Status ended = AwaitEnd(signals, **lock, agents);
  for (const auto& note : verdict_notes) note();
  stopping = true;
  for (const auto& one : agents) one->Stop();
  if (api.ok()) api->reset();
  for (std::thread& thread : threads) thread.join();
  server.Shutdown(std::chrono::seconds(1));
  return ended;
}

}  // namespace service
