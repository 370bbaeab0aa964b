#include "ops/sandbox.h"

#include <fmt/format.h>

#include <chrono>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/status.h"
#include "drill/read_only_proxy.h"
#include "drill/server.h"
#include "maintenance/scratch.h"
#include "ops/backups.h"
#include "protocol/socket_dir.h"
#include "restore/restore.h"

namespace ops {
namespace {

constexpr base::Duration kSandboxStartTimeout = std::chrono::minutes(1);

// Older etcd releases accept only socket names of the form HOST:PORT.
constexpr std::string_view kInnerClientSocket = "localhost:1";
constexpr std::string_view kInnerPeerSocket = "localhost:2";

std::string LoopbackUrl(int port) { return fmt::format("http://127.0.0.1:{}", port); }

absl::StatusOr<int> FreeSandboxPort() {
  auto port = drill::FreePort();
  if (!port.ok()) return WithExit(kUnreachable, port.status());
  return port;
}

}  // namespace

// Destroyed from the bottom up: the proxy, the server, its data.
struct Sandbox::State {
  repository::Environment env;
  std::string program;
  uint16_t port = 0;
  SandboxResult result;
  std::unique_ptr<maintenance::ScratchFolder> folder;
  restore::Report restored;
  std::optional<protocol::SocketDir> sockets;
  std::unique_ptr<drill::RestoredServer> server;
  std::unique_ptr<drill::ReadOnlyProxy> proxy;
};

Sandbox::Sandbox(std::unique_ptr<State> state) : state_(std::move(state)) {}
Sandbox::~Sandbox() = default;

absl::StatusOr<std::unique_ptr<Sandbox>> Sandbox::Restore(const Context& context,
                                                          const SandboxRequest& request) {
  ASSIGN_OR_RETURN(const Backups backups, OpenBackups(context));
  ASSIGN_OR_RETURN(const catalog::RestorePoint point, FindPoint(context, backups, request.point));
  auto state = std::make_unique<State>(State{
      .env = context.env,
      .program = request.server.value_or(context.cluster.drill.server),
      .port = request.port,
      .result = {.revision = point.revision, .time = point.seen.to, .writable = request.writable}});
  ASSIGN_OR_RETURN(state->folder,
                   maintenance::ScratchFolder::Make(context.env, context.config.state_dir));
  ASSIGN_OR_RETURN(const int peer_port, FreeSandboxPort());

  // No bump: the revisions are part of what is inspected.
  RecordingFetcher fetcher(context, backups);
  auto report = restore::Run(context.env.files, context.env.clock, context.env.random, fetcher,
                             PlanFor(context, backups, point),
                             {.data_dir = base::JoinPath(state->folder->path(), "data"),
                              .name = "sandbox",
                              .peer_urls = LoopbackUrl(peer_port),
                              .bump = false,
                              .for_inspection = true},
                             {});
  if (!report.ok()) return RestoreFailure(report.status());
  if (report->auth_enabled) {
    context.messages.Warn(
        "authentication is off in the sandbox: every user of this host can read it");
  }
  state->restored = *std::move(report);
  return std::unique_ptr<Sandbox>(new Sandbox(std::move(state)));
}

absl::StatusOr<SandboxResult> Sandbox::Serve() {
  State& s = *state_;
  ASSIGN_OR_RETURN(const int free_port, FreeSandboxPort());
  const uint16_t port = s.port > 0 ? s.port : static_cast<uint16_t>(free_port);
  s.result.endpoint = LoopbackUrl(port);
  drill::RestoredServer::Addresses addresses{.endpoint = s.result.endpoint};
  if (!s.result.writable) {
    // The server itself accepts writes, so it gets no TCP port: only sockets in the scratch
    // directory, which no other user can enter.
    ASSIGN_OR_RETURN(protocol::SocketDir dir, protocol::SocketDir::Open(s.folder->path()));
    addresses = {.endpoint = "unix://" + dir.PathOf(kInnerClientSocket),
                 .listen = fmt::format("unix://{}", kInnerClientSocket),
                 .advertise = s.result.endpoint,
                 .listen_peers = fmt::format("unix://{}", kInnerPeerSocket),
                 .working_dir = s.folder->path()};
    s.sockets = std::move(dir);
  }

  ASSIGN_OR_RETURN(s.server,
                   drill::RestoredServer::Start(
                       s.env.files, s.env.clock, s.program, s.restored, addresses,
                       base::JoinPath(s.folder->path(), "server.log"), kSandboxStartTimeout));
  if (!s.result.writable) {
    ASSIGN_OR_RETURN(s.proxy, drill::ReadOnlyProxy::Start(port, addresses.endpoint));
  }
  return s.result;
}

nlohmann::json ToJson(const SandboxResult& result) {
  return {
      {"endpoint", result.endpoint}, {"revision", result.revision}, {"writable", result.writable}};
}

}  // namespace ops
