// sandbox: serves one restore point to this user until it is interrupted.
#include "ops/sandbox.h"

#include <fmt/format.h>
#include <signal.h>

#include <cstdio>

#include "commands.h"

namespace keeper {
namespace {

constexpr FlagSpec kSandboxFlags[] = {
    {.name = "at", .type = FlagType::kString, .default_value = "latest", .help = kPointHelp},
    kTimelineFlag,
    {.name = "writable",
     .type = FlagType::kBool,
     .help = "accept writes to the copy, as a kube-apiserver needs"},
    {.name = "server", .help = "the server to start (default: the configuration's)"},
    {.name = "port",
     .type = FlagType::kInt,
     .default_value = "0",
     .help = "listen on this loopback port instead of a Unix socket; 0: a free one"},
};

int RunSandbox(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  const engramctl::FlagSet& flags = *invocation.flags;
  if (flags.Int("port") < 0 || flags.Int("port") > 65535) {
    return Fail(kUsage, "--port must be between 0 and 65535");
  }
  ops::SandboxRequest request{.point = PointOfFlags(flags, "at"),
                              .writable = flags.Bool("writable")};
  if (Given(flags, "port")) request.port = static_cast<uint16_t>(flags.Int("port"));
  if (Given(flags, "server")) request.server = flags.String("server");
  const auto sandbox = ops::Sandbox::Restore(session.context(), request);
  if (!sandbox.ok()) return Fail(sandbox.status());

  // From here on an interruption ends the server first.
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGTERM);
  sigaddset(&signals, SIGINT);
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  const auto result = (*sandbox)->Serve();
  if (!result.ok()) return Fail(result.status());

  Print(session, ops::ToJson(*result), [&] {
    return fmt::format(
        "sandbox    {} serves revision {} ({})\n           {}; leases do not expire. Ctrl-C stops "
        "and removes it.\n",
        result->endpoint, result->revision, TimeText(result->time),
        result->writable ? "Nothing written here reaches the cluster" : "Read-only");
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
          .summary = "Serve a past revision or time to this user",
          .flags = kSandboxFlags,
          .run = RunSandbox};
}

}  // namespace keeper
