// Requests with a kubeconfig's credentials, repeated while the API server throttles or is away.
// Blocking; thread-safe.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "undelete/kubeconfig.h"
#include "undelete/versions.h"

namespace undelete {

struct Request {
  std::string method = "GET";
  std::string path;  // percent-encoded, with its query
  std::string content_type;
  std::string body;
  bool may_be_unavailable = false;  // a server error is its response, and no outage
};

struct Response {
  int status = 0;
  Json body;  // a JSON object; one with only "message" if the server sent something else

  bool ok() const { return status >= 200 && status < 300; }
};

class Api {
 public:
  virtual ~Api() = default;
  // Any response is a result, also a refusal. A request may reach the server more than once.
  // Unavailable and Unauthenticated mean that no further request will succeed.
  virtual absl::StatusOr<Response> Call(const Request& request) = 0;
};

struct ApiOptions {
  // How long a request is repeated while the server throttles or is unreachable. A server that has
  // never responded is not waited for.
  base::Duration retry_for = std::chrono::minutes(1);
  // Told once for each reason to retry. May be empty.
  std::function<void(const std::string&)> on_retry;
};

// Runs the exec plugin, if there is one, now and whenever its credentials expire.
absl::StatusOr<std::unique_ptr<Api>> ConnectApi(Kubeconfig config, ApiOptions options);

}  // namespace undelete
