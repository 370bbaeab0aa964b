// Requests to a kube-apiserver: a drill's, or that of a recovered cluster. Blocking; any thread.
#pragma once

#include <memory>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/files.h"
#include "web/client.h"

namespace drill {

class KubeApi {
 public:
  struct Answer {
    long status = 0;
    std::string body;
  };

  // `url`: "https://127.0.0.1:6443". `token` is sent with each request.
  KubeApi(std::string url, std::string token, web::Tls tls)
      : url_(std::move(url)), token_(std::move(token)), tls_(std::move(tls)) {}

  // GET, or POST where there is a body, whatever the answer; Unavailable when there is none.
  absl::StatusOr<Answer> Ask(const std::string& path, const std::string& body = "") const;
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

  // For programs that are clients of it. Readable for the owner only.
  absl::Status WriteKubeconfig(base::Files& files, const std::string& path) const;

 private:
  absl::StatusOr<Answer> Send(const char* method, const std::string& path, const std::string& body,
                              const char* content_type = "application/json") const;
  template <typename Use>
  absl::Status ForEachPage(const std::string& path, Use use) const;

  const std::string url_;
  const std::string token_;  // may be empty
  const web::Tls tls_;
  const std::shared_ptr<web::Client> client_ = std::make_shared<web::Client>();
};

}  // namespace drill
