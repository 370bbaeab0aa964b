// A kubeconfig names the load balancer, which hides an API server that is down. This reaches one
// host's own, through ssh, as that host's administrator. Blocking; thread-safe.
#pragma once

#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "apiserver/client.h"
#include "engine/fleet.h"

namespace recover {

struct ApiClient {
  std::unique_ptr<engine::Tunnel> tunnel;
  apiserver::Client api;
};

// Requires `setup.api_server`. `files` are the host's.
absl::StatusOr<ApiClient> ConnectApi(const engine::Fleet& fleet, const std::string& destination,
                                     const engine::Setup& setup, const engine::FileSet& files);

// One attempt. Unavailable, with the checks that fail.
absl::Status IsReady(const apiserver::Client& api);

// Until it is ready, and has read from its member for every resource that it stores. Each has a
// connection that backs off by itself, so /readyz passes up to minutes earlier.
absl::Status AwaitReading(const engine::Fleet& fleet, const apiserver::Client& api);

}  // namespace recover
