// The daemon's HTTP API on a Unix socket in the state directory; the routes are in
// docs/keeper/json.md. Only the daemon's user and root can connect. Created and destroyed on
// one thread; it serves on threads of its own.
#pragma once

#include <memory>
#include <vector>

#include "absl/status/statusor.h"
#include "agent/cluster_agent.h"
#include "config/config.h"
#include "repository/setup.h"

namespace http_api {

class SocketServer {
 public:
  // Replaces an existing socket, so the caller must hold the daemon's lock. `config` and the agents
  // outlive the server.
  static absl::StatusOr<std::unique_ptr<SocketServer>> Start(
      repository::Environment env, const config::Config& config,
      const std::vector<std::unique_ptr<agent::ClusterAgent>>& agents);
  // Removes the socket and waits for running requests. Stop the agents first, which cancels theirs.
  ~SocketServer();

 private:
  class Impl;
  explicit SocketServer(std::unique_ptr<Impl> impl);
  const std::unique_ptr<Impl> impl_;
};

}  // namespace http_api
