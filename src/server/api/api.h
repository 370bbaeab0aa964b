// All services of the client port over one member. Made after the member has started; register,
// then listen. Thread rule: construction and destruction on the owner's thread; the rest runs on
// loops.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <vector>

#include "api/access.h"
#include "api/audit.h"
#include "api/auth_service.h"
#include "api/context.h"
#include "api/http_endpoints.h"
#include "api/leader_monitor.h"
#include "api/server_metrics.h"
#include "api/watch.h"
#include "base/metrics.h"
#include "rpc/server.h"

namespace api {

class Api {
 public:
  Api(member::Member& member, net::LoopPool& loops, ServerMetrics& server_metrics,
      base::Metrics& metrics, ApiOptions options, HttpOptions http_options);
  // The listeners must be closed, and the member and the loops stopped.
  ~Api();

  rpc::Server& grpc() { return *grpc_; }
  net::HttpHandler& client_http() { return *client_http_; }
  net::HttpHandler& metrics_http() { return *metrics_http_; }
  net::HttpHandler& peer_http() { return *peer_http_; }
  // Clients are served from now on; until then the member is reported as not ready.
  void MarkStarted() { client_http_->MarkStarted(); }
  // Blocks until no unary call runs, for at most the request timeout. Lock and election calls do
  // not count: they may wait for ever.
  void WaitForShortCalls() const;
  // Ends the helpers; calls that wait for them get no answer any more.
  void StopHelpers() {
    gate_->Stop();
    auth_->Stop();
    helpers_->Stop();
    peer_helpers_->Stop();
    disk_helpers_->Stop();
    page_helpers_->Stop();
  }

 private:
  absl::Status OnStart(rpc::Call& call);

  const ApiOptions options_;
  ServerMetrics& server_metrics_;
  member::Member& member_;
  std::atomic<int64_t> short_calls_{0};
  std::unique_ptr<HelperPool> helpers_;
  std::unique_ptr<HelperPool> peer_helpers_;
  std::unique_ptr<HelperPool> disk_helpers_;
  std::unique_ptr<HelperPool> page_helpers_;
  std::unique_ptr<Answers> answers_;
  std::unique_ptr<Context> context_;
  std::vector<std::unique_ptr<LeaderMonitor>> leader_monitors_;  // by loop
  std::unique_ptr<rpc::Server> grpc_;
  std::unique_ptr<WatchService> watch_;
  std::unique_ptr<AuthService> auth_;
  std::unique_ptr<Gate> gate_;
  std::unique_ptr<Auditor> auditor_;
  std::unique_ptr<ClientHttp> client_http_;
  std::unique_ptr<MetricsHttp> metrics_http_;
  std::unique_ptr<PeerHttp> peer_http_;
};

}  // namespace api
