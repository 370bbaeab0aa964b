#include "http_api/socket_server.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <map>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>
#include <utility>

#include "base/status.h"
#include "http_api/work_queue.h"
#include "net/http.h"
#include "net/loop.h"
#include "net/server.h"
#include "ops/drill.h"
#include "ops/list.h"
#include "ops/status.h"
#include "protocol/messages.h"
#include "protocol/socket_dir.h"

namespace http_api {
namespace {

constexpr uint32_t kSocketConnectionsMax = 256;
constexpr net::Http1Options kSocketLimits = {.request_line_bytes_max = 1 << 10,
                                             .header_bytes_max = 8 << 10,
                                             .header_fields_max = 64,
                                             .header_timeout = std::chrono::minutes(1)};

Response ErrorResponse(int status, const absl::Status& error) {
  return {.status = status, .json = protocol::EncodeResponse(error, ops::ExitOf(error))};
}

// Clients may try again later.
Response BusyResponse(std::string_view why) {
  return ErrorResponse(503, absl::UnavailableError(base::ToAbsl(why)));
}

template <typename Take>
Response TakeResponse(agent::ClusterAgent& taker, const Take& take) {
  const absl::StatusOr<bool> own = taker.Own();
  if (!own.ok()) return ErrorResponse(500, own.status());
  if (!*own) return BusyResponse("another command is using this cluster's state");
  const auto result = take();
  if (absl::IsCancelled(result.status())) return BusyResponse("shutting down");
  if (!result.ok()) return ErrorResponse(500, result.status());
  return {.status = 202, .json = protocol::EncodeResponse(*result)};
}

template <typename Result>
Response ReadResponse(const ops::Context& context, const absl::StatusOr<Result>& result) {
  if (!result.ok()) return ErrorResponse(500, result.status());
  nlohmann::json warnings = nlohmann::json::array();
  for (const ops::Message& message : context.messages.all()) warnings.push_back(message.text);
  const nlohmann::json body = {{"result", ops::ToJson(*result)}, {"warnings", warnings}};
  return {.json = body.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace)};
}

// /v1/clusters/CLUSTER/NAME. Routes that take something are POST, the others GET.
struct SocketRoute {
  std::string_view name;
  bool takes;
  Response (*run)(const ops::Context&, agent::ClusterAgent&);
};
constexpr SocketRoute kSocketRoutes[] = {
    {"status", false,
     [](const ops::Context& c, agent::ClusterAgent&) { return ReadResponse(c, ops::Status(c)); }},
    {"backups", false,
     [](const ops::Context& c, agent::ClusterAgent&) { return ReadResponse(c, ops::List(c, {})); }},
    {"windows", false,
     [](const ops::Context& c, agent::ClusterAgent&) { return ReadResponse(c, ops::Windows(c)); }},
    {"drills", false,
     [](const ops::Context& c, agent::ClusterAgent&) {
       return ReadResponse(c, ops::DrillHistory(c));
     }},
    {"snapshot", true,
     [](const ops::Context&, agent::ClusterAgent& a) {
       return TakeResponse(a, [&] { return a.TakeSnapshot(); });
     }},
    {"bundle", true,
     [](const ops::Context&, agent::ClusterAgent& a) {
       return TakeResponse(a, [&] { return a.TakeBundle(); });
     }},
};

// Loop thread.
void SendResponse(net::HttpExchange& exchange, const Response& response) {
  if (!exchange.aborted())
    exchange.Respond(response.status, "application/json", response.json + "\n");
}

}  // namespace

class SocketServer::Impl final : public net::HttpHandler {
 public:
  Impl(repository::Environment env, const config::Config& config, protocol::SocketDir dir,
       const std::vector<std::unique_ptr<agent::ClusterAgent>>& agents)
      : env_(env), config_(config), dir_(std::move(dir)) {
    for (const auto& one : agents) clusters_[one->context().cluster.name].agent = one.get();
  }
  ~Impl() override {
    cancelled_ = true;
    server_.Shutdown(base::Duration(0));
    clusters_.clear();  // the queues hand their exchanges back to the loop
    loops_.Stop();
  }

  absl::Status Listen() {
    RETURN_IF_ERROR(dir_.PrepareToListen(protocol::kSocketName));
    const net::ListenerOptions options{
        .address = net::ListenAddress::Unix(dir_.PathOf(protocol::kSocketName)),
        .http = this,
        .http2 = false,
        .connections_max = kSocketConnectionsMax,
        .http1 = kSocketLimits};
    RETURN_IF_ERROR(server_.Listen(options).status());
    return dir_.InheritOwner(protocol::kSocketName);
  }

  void OnRequest(std::shared_ptr<net::HttpExchange> exchange) override {
    const std::string_view path = exchange->path();
    const std::string_view rest = path.starts_with(protocol::kClustersRoute)
                                      ? path.substr(protocol::kClustersRoute.size())
                                      : "";
    const size_t slash = std::min(rest.find('/'), rest.size());
    const std::string_view name = rest.substr(std::min(slash + 1, rest.size()));
    const auto cluster = clusters_.find(std::string(rest.substr(0, slash)));
    const auto* route = std::ranges::find(kSocketRoutes, name, &SocketRoute::name);
    if (route == std::end(kSocketRoutes) || cluster == clusters_.end()) {
      return SendResponse(
          *exchange, ErrorResponse(404, absl::NotFoundError(
                                            fmt::format("{}: no such route or cluster", path))));
    }

    const std::string_view method = route->takes ? "POST" : "GET";
    if (exchange->method() != method) {
      exchange->AddHeader("Allow", method);
      return SendResponse(
          *exchange,
          ErrorResponse(405, absl::InvalidArgumentError(fmt::format("{}: use {}", path, method))));
    }
    if (!exchange->query().empty() || exchange->content_length().value_or(0) > 0 ||
        !exchange->header("Transfer-Encoding").empty()) {
      return SendResponse(
          *exchange, ErrorResponse(400, absl::InvalidArgumentError(
                                            fmt::format("{} takes no query and no body", path))));
    }
    Enqueue(cluster->second, *route, exchange);
  }

 private:
  // Reads do not wait for a snapshot, and a slow store holds up no snapshot.
  struct Cluster {
    agent::ClusterAgent* agent = nullptr;
    WorkQueue takes;
    WorkQueue reads;
  };

  void Enqueue(Cluster& cluster, const SocketRoute& route,
               const std::shared_ptr<net::HttpExchange>& exchange) {
    const auto gone = std::make_shared<std::atomic<bool>>(false);
    exchange->OnAbort([gone] { *gone = true; });
    const auto work = [this, &route, &taker = *cluster.agent] {
      ops::Messages messages;
      return route.run({.env = env_,
                        .config = config_,
                        .cluster = taker.context().cluster,
                        .messages = messages,
                        .cancelled = &cancelled_},
                       taker);
    };
    // The exchange must be released on the loop thread too.
    auto done = [this, held = exchange](const Response* response) mutable {
      loops_.at(0).Post([answered = std::move(held),
                         sent = response != nullptr ? *response : BusyResponse("shutting down")] {
        SendResponse(*answered, sent);
      });
    };
    WorkQueue& queue = route.takes ? cluster.takes : cluster.reads;
    if (!queue.Add({.key = std::string(route.name),
                    .work = work,
                    .done = std::move(done),
                    .wanted = [gone] { return !*gone; }})) {
      SendResponse(*exchange, BusyResponse("too many requests are waiting"));
    }
  }

  const repository::Environment env_;
  const config::Config& config_;
  const protocol::SocketDir dir_;  // open until the server has removed the socket
  std::atomic<bool> cancelled_ = false;
  net::LoopPool loops_{1, "api"};
  net::Server server_{loops_};
  std::map<std::string, Cluster> clusters_;
};

SocketServer::SocketServer(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
SocketServer::~SocketServer() = default;

absl::StatusOr<std::unique_ptr<SocketServer>> SocketServer::Start(
    repository::Environment env, const config::Config& config,
    const std::vector<std::unique_ptr<agent::ClusterAgent>>& agents) {
  const std::string path = base::JoinPath(config.state_dir, protocol::kSocketDirName);
  RETURN_IF_ERROR(base::MakeDirectories(env.files, path, 0700));
  ASSIGN_OR_RETURN(protocol::SocketDir dir, protocol::SocketDir::Open(path));
  auto impl = std::make_unique<Impl>(env, config, std::move(dir), agents);
  RETURN_IF_ERROR(impl->Listen());
  return std::unique_ptr<SocketServer>(new SocketServer(std::move(impl)));
}

}  // namespace http_api
