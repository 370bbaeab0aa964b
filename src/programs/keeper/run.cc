// run: the daemon. Backs up every cluster of the configuration until SIGTERM or SIGINT.
#include <fmt/format.h>
#include <malloc.h>
#include <signal.h>

#include <atomic>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "agent/cluster_agent.h"
#include "base/log.h"
#include "base/metrics.h"
#include "base/status.h"
#include "commands.h"
#include "dashboard/access.h"
#include "dashboard/server.h"
#include "drill_process.h"
#include "http_api/deletion_alarm.h"
#include "http_api/index_job.h"
#include "http_api/metrics.h"
#include "http_api/socket_server.h"
#include "maintenance/scratch.h"
#include "net/http.h"
#include "net/loop.h"
#include "net/server.h"
#include "source.h"

namespace keeper {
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

// Returns at a signal, or with the failure after which only a new process can go on.
absl::Status AwaitEnd(const sigset_t& signals,
                      const std::vector<std::unique_ptr<agent::ClusterAgent>>& agents) {
  constexpr timespec kLookEverySecond = {.tv_sec = 1, .tv_nsec = 0};
  while (true) {
    if (const int taken = sigtimedwait(&signals, nullptr, &kLookEverySecond); taken > 0) {
      LOG_INFO("stopping", {"signal", taken});
      return absl::OkStatus();
    }
    for (const auto& one : agents) {
      const agent::AgentState state = one->report().state;
      RETURN_IF_ERROR(base::Annotate(state.fatal, state.cluster));
    }
  }
}

// Null if none is configured or it cannot start, which is no reason to stop taking backups.
std::unique_ptr<dashboard::Server> StartDashboard(const Session& session) {
  if (!session.config.dashboard.has_value()) return nullptr;
  const config::Dashboard& settings = *session.config.dashboard;
  const auto token = dashboard::ReadToken(session.env.files, settings.token_file);
  const dashboard::Source source{
      .env = session.env, .config = session.config, .flags = SourceFlags(*session.invocation)};
  auto server = token.ok() ? dashboard::Server::Start(source, settings, *token) : token.status();
  if (!server.ok()) {
    LOG_ERROR("cannot serve the dashboard", {"error", server.status()});
    return nullptr;
  }
  LOG_INFO("serving the dashboard", {"url", (*server)->url()});
  return *std::move(server);
}

int RunDaemon(const Invocation& invocation) {
  // Several jobs load the catalog in turn. With an arena for each thread, each would keep its peak.
  mallopt(M_ARENA_MAX, 2);
  Session session;
  const int opened = Open(invocation, &session);
  if (opened != kOk) return opened;
  base::LogLevel level = base::LogLevel::kInfo;
  base::ParseLogLevel(session.config.log_level, &level);
  base::SetLogLevel(level);

  // Blocked before any thread is made, so that only AwaitEnd gets them.
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGTERM);
  sigaddset(&signals, SIGINT);
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  ::signal(SIGPIPE, SIG_IGN);

  // One daemon for a state directory: two would write one log.
  const absl::Status made =
      base::MakeDirectories(session.env.files, session.config.state_dir, 0700);
  if (!made.ok()) return Fail(kUsage, base::Message(made));
  const std::string lock_path = base::JoinPath(session.config.state_dir, "daemon.lock");
  const auto lock = session.env.files.Open(lock_path, {.write = true, .create = true});
  if (!lock.ok()) return Fail(kUsage, base::Message(lock.status()));
  const auto locked = (*lock)->TryLock(base::LockKind::kFlockExclusive);
  if (!locked.ok()) return Fail(kUsage, base::Message(locked.status()));
  if (!*locked) {
    return Fail(kUnsafe, fmt::format("another daemon uses {}", session.config.state_dir));
  }

  maintenance::ScratchFolder::Sweep(session.env, session.config.state_dir);

  base::Metrics metrics;
  std::atomic<bool> stopping = false;
  agent::AgentOptions options{.run_drill =
                                  DrillInProcess(session, invocation.flags->String("config"))};
  std::vector<std::unique_ptr<agent::ClusterAgent>> agents;
  for (const config::Cluster& cluster : session.config.clusters) {
    const http_api::DeletionAlarm alarm(session.env, session.config, cluster, metrics);
    options.on_revision = alarm.Observer();
    auto created = agent::ClusterAgent::Create(session.env, session.config, cluster, options);
    if (!created.ok()) {
      return Fail(kKey, fmt::format("{}: {}", cluster.name, base::Message(created.status())));
    }
    (*created)->AddJob(alarm.SaveJob());
    if (auto job = http_api::IndexJob(session.env, session.config, cluster, stopping)) {
      (*created)->AddJob(*std::move(job));
    }
    agents.push_back(*std::move(created));
  }

  http_api::ExportMetrics(agents, metrics);
  const auto address = ParseListen(session.config.listen);
  if (!address.ok()) return Fail(kUsage, base::Message(address.status()));
  net::LoopPool loops(1, "http");
  Endpoints endpoints(metrics);
  net::Server server(loops);
  const auto listener = server.Listen({.address = *address, .http = &endpoints});
  if (!listener.ok()) return Fail(kUsage, base::Message(listener.status()));
  // Scheduled backups do not need the socket, so they go on without it.
  auto api = http_api::SocketServer::Start(session.env, session.config, agents);
  if (!api.ok()) {
    LOG_ERROR("cannot listen on the socket, so `backup` and `bundle take` will time out",
              {"error", api.status()});
  }
  LOG_INFO("started", {"clusters", static_cast<uint64_t>(agents.size())},
           {"metrics", (*listener)->address()});

  const std::unique_ptr<dashboard::Server> pages = StartDashboard(session);
  std::vector<std::thread> threads;
  threads.reserve(agents.size());
  for (const auto& one : agents) threads.emplace_back([&one] { one->Run(); });
  const absl::Status ended = AwaitEnd(signals, agents);
  stopping = true;
  for (const auto& one : agents) one->Stop();
  if (api.ok()) api->reset();
  for (std::thread& thread : threads) thread.join();
  server.Shutdown(std::chrono::seconds(1));
  return ended.ok() ? kOk : Fail(ended);
}

}  // namespace

Command RunCommand() {
  return {.name = "run",
          .usage = "",
          .summary = "Back up all clusters of the configuration, until SIGTERM",
          .run = RunDaemon};
}

}  // namespace keeper
