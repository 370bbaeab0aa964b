#include "ops/sandbox.h"

#include <fmt/format.h>

#include <chrono>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/status.h"
#include "drill/owner_port.h"
#include "drill/read_only_proxy.h"
#include "drill/server.h"
#include "maintenance/scratch.h"
#include "ops/backups.h"
#include "ops/drill_programs.h"
#include "restore/restore.h"

namespace ops {
namespace {

constexpr base::Duration kSandboxStartTimeout = std::chrono::minutes(1);

constexpr char kReadOnlySocket[] = "read-only";

}  // namespace

// Destroyed from the bottom up: the port, the proxy, the server, its data.
struct Sandbox::State {
  repository::Environment env;
  std::string program;
  std::optional<uint16_t> port;
  SandboxResult result;
  std::unique_ptr<maintenance::ScratchFolder> folder;
  restore::Report restored;
  std::unique_ptr<drill::RestoredServer> server;
  std::unique_ptr<drill::ReadOnlyProxy> proxy;
  std::unique_ptr<drill::OwnerPort> owner_port;
};

Sandbox::Sandbox(std::unique_ptr<State> state) : state_(std::move(state)) {}
Sandbox::~Sandbox() = default;

absl::StatusOr<std::unique_ptr<Sandbox>> Sandbox::Restore(const Context& context,
                                                          const SandboxRequest& request) {
  ASSIGN_OR_RETURN(const Backups backups, OpenBackups(context));
  ASSIGN_OR_RETURN(const catalog::RestorePoint point, FindPoint(context, backups, request.point));
  const absl::StatusOr<std::string> program =
      request.server.has_value() ? absl::StatusOr<std::string>(*request.server)
                                 : ServerFor(*point.base, context.cluster.drill.server);
  if (!program.ok()) {
    return Failure(kUsage, fmt::format("{}: give --server", base::Message(program.status())));
  }
  auto state = std::make_unique<State>(State{
      .env = context.env,
      .program = *program,
      .port = request.port,
      .result = {.revision = point.revision, .time = point.seen.to, .writable = request.writable}});
  ASSIGN_OR_RETURN(state->folder,
                   maintenance::ScratchFolder::Make(context.env, context.config.state_dir));

  // No bump: the revisions are part of what is inspected.
  RecordingFetcher fetcher(context, backups);
  auto report = restore::Run(context.env.files, context.env.clock, context.env.random, fetcher,
                             PlanFor(context, backups, point),
                             {.data_dir = base::JoinPath(state->folder->path(), "data"),
                              .name = "sandbox",
                              .peer_urls = drill::kPeerUrl,
                              .bump = false,
                              .for_inspection = true},
                             {});
  if (!report.ok()) return RestoreFailure(report.status());
  if (!report->built.IsExact()) context.messages.Note("proof: " + report->built.ProofText());
  if (report->auth_enabled) context.messages.Warn("authentication is off in the sandbox");
  state->restored = *std::move(report);
  return std::unique_ptr<Sandbox>(new Sandbox(std::move(state)));
}

absl::StatusOr<SandboxResult> Sandbox::Serve() {
  State& s = *state_;
  if (s.port.has_value()) {
    ASSIGN_OR_RETURN(s.owner_port, drill::OwnerPort::Open(*s.port));
    s.result.endpoint = fmt::format("http://127.0.0.1:{}", s.owner_port->port());
  }
  ASSIGN_OR_RETURN(s.server, drill::RestoredServer::Start(s.env.files, s.env.clock, s.restored,
                                                          {.program = s.program,
                                                           .dir = s.folder->path(),
                                                           .port_url = s.result.endpoint,
                                                           .timeout = kSandboxStartTimeout}));
  std::string socket = s.server->SocketPath(drill::kClientSocket);
  if (!s.result.writable) {
    const std::string upstream = "unix://" + socket;
    socket = s.server->SocketPath(kReadOnlySocket);
    ASSIGN_OR_RETURN(s.proxy, drill::ReadOnlyProxy::Start(socket, upstream));
  }
  if (s.owner_port != nullptr) {
    s.owner_port->Serve(socket);
  } else {
    s.result.endpoint = "unix://" + socket;
  }
  return s.result;
}

nlohmann::json ToJson(const SandboxResult& result) {
  return {
      {"endpoint", result.endpoint}, {"revision", result.revision}, {"writable", result.writable}};
}

}  // namespace ops
