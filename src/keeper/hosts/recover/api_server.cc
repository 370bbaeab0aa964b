#include "recover/api_server.h"

#include <utility>

#include "base/files.h"
#include "base/status.h"
#include "drill/kube.h"
#include "undelete/kubeconfig.h"

namespace recover {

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
  const std::string& header = admin->credentials.authorization;
  return ApiClient{std::move(tunnel),
                   drill::KubeApi(url, header.substr(header.find(' ') + 1),
                                  {.ca_pem = admin->ca_pem,
                                   .cert_pem = admin->credentials.certificate_pem,
                                   .key_pem = admin->credentials.key_pem,
                                   .server_name = "kubernetes",
                                   .skip_verify = admin->skip_tls_verify})};
}

absl::Status IsReady(const drill::KubeApi& api) {
  const auto ready = api.Ask("/readyz");
  if (!ready.ok()) {
    return base::Annotate(ready.status(), "its API server does not respond");
  }
  if (ready->status == 200) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kUnavailable, "its API server is not ready: HTTP {} {}",
                          ready->status, drill::FailedChecks(ready->body));
}

}  // namespace recover
