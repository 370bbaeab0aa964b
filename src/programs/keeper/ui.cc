// ui: serves the dashboard without a daemon, until SIGINT or SIGTERM.
#include <fmt/format.h>
#include <signal.h>

#include <cstdio>

#include "base/large_buffers.h"
#include "commands.h"
#include "config/units.h"
#include "dashboard/access.h"
#include "dashboard/server.h"
#include "source.h"

namespace keeper {
namespace {

constexpr FlagSpec kUiFlags[] = {
    {.name = "listen",
     .type = FlagType::kString,
     .default_value = "127.0.0.1:0",
     .help = "IP:PORT to serve on; port 0 picks a free one"},
    {.name = "token-file", .help = "holds the token (default: a new one, in the printed link)"},
    {.name = "host",
     .type = FlagType::kStringList,
     .help = "a name by which browsers reach it, besides localhost and IP addresses"},
    {.name = "tls-cert", .help = "serve HTTPS with this certificate"},
    {.name = "tls-key", .help = "the key of that certificate"},
};

int RunUi(const Invocation& invocation) {
  base::ReuseLargeBuffers();
  // Blocked before any thread is made, so that only sigwait gets them.
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGTERM);
  sigaddset(&signals, SIGINT);
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  ::signal(SIGPIPE, SIG_IGN);

  Session session;
  if (const int opened = Open(invocation, &session); opened != kOk) return opened;
  const engramctl::FlagSet& flags = session.flags();
  config::Dashboard settings{.listen = flags.String("listen"),
                             .token_file = flags.String("token-file"),
                             .cert_file = flags.String("tls-cert"),
                             .key_file = flags.String("tls-key")};
  for (const std::string& host : flags.List("host"))
    settings.hosts.push_back(config::LowerCase(host));
  if (settings.cert_file.empty() != settings.key_file.empty()) {
    return Fail(kUsage, "--tls-cert and --tls-key go together: give both or neither");
  }
  const absl::StatusOr<std::string> token =
      settings.token_file.empty() ? dashboard::NewToken(session.env.random)
                                  : dashboard::ReadToken(session.env.files, settings.token_file);
  if (!token.ok()) return Fail(ops::WithExit(kUsage, token.status()));

  const auto server =
      dashboard::Server::Start({.env = session.env,
                                .config = session.config,
                                .trust_any_signer = flags.Bool(kTrustAnySigner.name),
                                .flags = SourceFlags(invocation),
                                .kit = KitPath(invocation),
                                .configured = !HasNoConfigFile(invocation)},
                               settings, *token);
  if (!server.ok()) return Fail(ops::WithExit(kUsage, server.status()));
  const std::string url = (*server)->url();
  if (url.starts_with("http:") && !url.starts_with("http://127.") &&
      !url.starts_with("http://[::1]") && !url.starts_with("http://localhost")) {
    Warn(
        "other hosts can reach the dashboard, and without --tls-cert its token and data travel "
        "unencrypted");
  }
  const std::string link = url + (settings.token_file.empty() ? "?token=" + *token : "");
  Print(session, {{"url", link}},
        [&] { return fmt::format("The dashboard is at {}\nPress Ctrl-C to stop it.\n", link); });
  std::fflush(stdout);

  int taken = 0;
  sigwait(&signals, &taken);
  // A second signal ends a request that cannot be cancelled.
  pthread_sigmask(SIG_UNBLOCK, &signals, nullptr);
  return kOk;
}

}  // namespace

Command UiCommand() {
  return {.name = "ui",
          .usage = "[--listen IP:PORT]",
          .summary = "Serve the dashboard, until interrupted",
          .flags = kUiFlags,
          .run = RunUi};
}

}  // namespace keeper
