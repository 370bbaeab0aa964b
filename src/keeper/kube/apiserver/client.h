// The keeper's requests to a kube-apiserver. Each is sent once. Blocking; thread-safe.
#pragma once

#include <cstdint>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "web/client.h"

namespace apiserver {

// Where the server is, and who calls it.
struct Access {
  std::string url;            // "https://127.0.0.1:6443"
  std::string authorization;  // the header's value; may be empty
  web::Tls tls;
  std::vector<std::string> headers;  // further ones, such as those that impersonate
  std::optional<std::string> proxy;  // as in web::Request
  base::Duration connect_timeout = std::chrono::minutes(1);  // a tunnel's includes an ssh login
  base::Duration timeout = std::chrono::minutes(1);
  size_t response_bytes_max = size_t{256} << 20;
};

struct Request {
  std::string method = "GET";
  std::string path;  // percent-encoded, with its query
  std::string content_type;
  std::string body;
};

class Client {
 public:
  // Clients with the same `http` share their connections.
  explicit Client(Access access,
                  std::shared_ptr<web::Client> http = std::make_shared<web::Client>())
      : access_(std::move(access)), http_(std::move(http)) {}

  const Access& access() const { return access_; }

  // Any response is a result, also a refusal. Errors as those of web::Client.
  absl::StatusOr<web::Response> Send(const Request& request) const;
  // GET, whatever the response; Unavailable, naming the request, when there is none.
  absl::StatusOr<web::Response> Ask(const std::string& path) const;

  // GET of a JSON object. Unavailable, or what the API says is wrong as DataLoss.
  absl::StatusOr<nlohmann::json> Get(const std::string& path) const;
  // POST of a new object, which may be there already. Errors as Get's.
  absl::Status Create(const std::string& path, const nlohmann::json& object) const;
  // PATCH, as a JSON merge patch, and DELETE of an object that may be gone. Errors as Get's.
  absl::Status Patch(const std::string& path, const nlohmann::json& patch) const;
  absl::Status Erase(const std::string& path) const;
  // All objects of one kind, page by page. Errors as Get's.
  absl::StatusOr<std::vector<nlohmann::json>> List(const std::string& path) const;
  // How many there are. Errors as Get's.
  absl::StatusOr<uint64_t> Count(const std::string& path) const;

 private:
  absl::StatusOr<web::Response> SendOrName(const Request& request) const;
  template <typename Use>
  absl::Status ForEachPage(const std::string& path, Use use) const;

  Access access_;
  std::shared_ptr<web::Client> http_;
};

// A response's body: an object or a Status. For anything else, such as a proxy's page, an object
// with only a "message" that is safe to print.
nlohmann::json BodyOf(const web::Response& response, int nesting_max);

}  // namespace apiserver
