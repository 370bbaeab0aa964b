// sandbox: a server on loopback that holds one moment of the past, until it is interrupted.
#include <fmt/format.h>
#include <signal.h>

#include "base/status.h"
#include "commands.h"
#include "drill/read_only_proxy.h"
#include "drill/server.h"
#include "maintenance/scratch.h"
#include "point.h"
#include "restore/restore.h"

namespace keeper {
namespace {

constexpr base::Duration kStartTimeout = std::chrono::minutes(1);

constexpr FlagSpec kSandboxFlags[] = {
    {.name = "at", .type = FlagType::kString, .default_value = "latest", .help = kMomentHelp},
    kTimelineFlag,
    {.name = "writable",
     .type = FlagType::kBool,
     .help = "accept writes to the copy, as a kube-apiserver needs"},
    {.name = "server", .help = "the server to start (default: the configuration's)"},
    {.name = "port",
     .type = FlagType::kInt,
     .default_value = "0",
     .help = "to listen on; 0: a free one"},
};

int RunSandbox(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  const engramctl::FlagSet& flags = *invocation.flags;
  if (flags.Int("port") < 0 || flags.Int("port") > 65535) {
    return Fail(kUsage, "--port: take 0 to 65535");
  }
  Known known;
  const int loaded = LoadKnown(session, false, &known);
  if (loaded != kOk) return loaded;
  catalog::RestorePoint point;
  const int found = FindPoint(session, known, "--at", flags.String("at"), &point);
  if (found != kOk) return found;
  const auto peer_port = drill::FreePort();
  const auto free_port = drill::FreePort();
  const auto inner_port = drill::FreePort();
  if (!peer_port.ok() || !free_port.ok() || !inner_port.ok())
    return Fail(kUnreachable, "no free port");
  const int64_t port = flags.Int("port") > 0 ? flags.Int("port") : *free_port;
  const auto folder = maintenance::ScratchFolder::Make(session.env, session.config.state_dir);
  if (!folder.ok()) return Fail(folder.status());
  const std::string& dir = (*folder)->path();
  const std::string data_dir = base::JoinPath(dir, "data");
  repository::Fetcher fetcher = FetcherOf(session, known);
  const restore::Plan plan = PlanFor(session, known, point);
  const std::string peer_url = fmt::format("http://127.0.0.1:{}", *peer_port);
  // The revision stays: it is the past that is looked at.
  const auto report =
      restore::Run(session.env.files, session.env.clock, session.env.random, fetcher, plan,
                   {.data_dir = data_dir,
                    .name = "sandbox",
                    .peer_urls = peer_url,
                    .bump = false,
                    .for_inspection = true},
                   {});
  if (!report.ok()) return FailRestore(report.status());
  if (report->auth_enabled)
    Warn("authentication is off in the sandbox: every user of this host can read it");
  // From here on an interruption ends the server first.
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGTERM);
  sigaddset(&signals, SIGINT);
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  const std::string endpoint = fmt::format("http://127.0.0.1:{}", port);
  const std::string server =
      Given(flags, "server") ? flags.String("server") : session.cluster->drill.server;
  const bool writable = flags.Bool("writable");
  const std::string inner = writable ? endpoint : fmt::format("http://127.0.0.1:{}", *inner_port);
  const auto running =
      drill::RestoredServer::Start(session.env.files, session.env.clock, server, *report, inner,
                                   base::JoinPath(dir, "server.log"), kStartTimeout, endpoint);
  if (!running.ok()) return Fail(running.status());
  std::unique_ptr<drill::ReadOnlyProxy> proxy;
  if (!writable) {
    auto started = drill::ReadOnlyProxy::Start(static_cast<uint16_t>(port), inner);
    if (!started.ok()) return Fail(started.status());
    proxy = *std::move(started);
  }
  Print(session, {{"endpoint", endpoint}, {"revision", point.revision}, {"writable", writable}},
        [&] {
          return fmt::format(
              "sandbox    {} holds revision {} (seen {})\n           {}; leases do not expire. "
              "Ctrl-C "
              "ends it and removes it.\n",
              endpoint, point.revision, MomentText(point.seen.to),
              writable ? "Nothing written here reaches the cluster" : "Read-only");
        });
  std::fflush(stdout);
  int taken = 0;
  sigwait(&signals, &taken);
  return kOk;
}

}  // namespace

Command SandboxCommand() {
  return {.name = "sandbox",
          .usage = "[cluster] [--at T]",
          .summary = "Serve one moment of the past on loopback",
          .flags = kSandboxFlags,
          .run = RunSandbox};
}

}  // namespace keeper
