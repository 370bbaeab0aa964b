#include "recover/api_server.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>
#include <utility>

#include "base/files.h"
#include "base/status.h"
#include "drill/kube.h"
#include "kube/object.h"
#include "undelete/kubeconfig.h"

namespace recover {
namespace {

// The request for a single object passes the cache by, and waits for the connection.
absl::Status ReadAbsentObject(const apiserver::Client& api, const std::string& group_path,
                              const nlohmann::json& resource) {
  constexpr long kTooManyRequests = 429, kServerErrors = 500;
  const std::string name = kube::TextAt(resource, "name");
  const nlohmann::json& verbs = kube::ListAt(resource, "verbs");
  if (std::find(verbs.begin(), verbs.end(), "watch") == verbs.end()) return absl::OkStatus();
  const absl::StatusOr<web::Response> answer = api.Ask(
      fmt::format("{}{}/{}/engram-absent", group_path,
                  kube::At(resource, "namespaced") == true ? "/namespaces/default" : "", name));
  if (answer.ok() && answer->status < kServerErrors && answer->status != kTooManyRequests)
    return absl::OkStatus();
  return absl::UnavailableError(fmt::format("its API server cannot read {} from its member", name));
}

absl::Status ReadEveryResource(const apiserver::Client& api, std::set<std::string>* done) {
  ASSIGN_OR_RETURN(const auto services, api.List("/apis/apiregistration.k8s.io/v1/apiservices"));
  for (const nlohmann::json& service : services) {
    // Another server has the resources of one that names a Service.
    if (!kube::At(service, "spec.service").is_null()) continue;
    const std::string group = kube::TextAt(service, "spec.group");
    const std::string path =
        (group.empty() ? "/api/" : "/apis/" + group + "/") + kube::TextAt(service, "spec.version");
    if (done->contains(path)) continue;
    ASSIGN_OR_RETURN(const web::Response listed, api.Ask(path));
    // One of a deleted CRD lists nothing.
    const auto resources = nlohmann::json::parse(listed.body, nullptr, /*allow_exceptions=*/false);
    for (const nlohmann::json& resource : kube::ListAt(resources, "resources"))
      RETURN_IF_ERROR(ReadAbsentObject(api, path, resource));
    done->insert(path);
  }
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<ApiClient> ConnectApi(const engine::Fleet& fleet, const std::string& destination,
                                     const engine::Setup& setup, const engine::FileSet& files) {
  const engine::ApiServer& server = *setup.api_server;
  const auto read = [&](const std::string& path) -> absl::StatusOr<std::string> {
    std::string content = engine::ContentOf(files, path);
    if (content.empty()) return absl::NotFoundError(path + " is missing");
    return content;
  };
  ASSIGN_OR_RETURN(const std::string text, read(server.kubeconfig));
  const auto admin =
      undelete::ParseKubeconfig({.text = text, .folder = base::DirName(server.kubeconfig)}, read);
  if (!admin.ok()) return base::Annotate(admin.status(), server.kubeconfig);
  ASSIGN_OR_RETURN(auto tunnel,
                   engine::Tunnel::Open(fleet.remote(destination), server.address, server.port));
  const std::string url = "https://" + tunnel->address();
  return ApiClient{std::move(tunnel),
                   apiserver::Client({.url = url,
                                      .authorization = admin->credentials.authorization,
                                      .tls = {.ca_pem = admin->ca_pem,
                                              .cert_pem = admin->credentials.certificate_pem,
                                              .key_pem = admin->credentials.key_pem,
                                              .server_name = "kubernetes",
                                              .skip_verify = admin->skip_tls_verify}})};
}

absl::Status IsReady(const apiserver::Client& api) {
  const auto ready = api.Ask("/readyz");
  if (!ready.ok()) {
    return base::Annotate(ready.status(), "its API server does not respond");
  }
  if (ready->status == 200) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kUnavailable, "its API server is not ready: HTTP {} {}",
                          ready->status, drill::FailedChecks(ready->body));
}

absl::Status AwaitReading(const engine::Fleet& fleet, const apiserver::Client& api) {
  std::set<std::string> done;
  return fleet.Await([&] {
    RETURN_IF_ERROR(IsReady(api));
    return ReadEveryResource(api, &done);
  });
}

}  // namespace recover
