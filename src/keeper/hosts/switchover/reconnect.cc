#include "switchover/reconnect.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>
#include <string>

#include "base/status.h"
#include "kube/object.h"
#include "recover/api_server.h"

namespace switchover {
namespace {

// The request for a single object passes the cache by, and waits for the connection.
absl::Status ReadAbsentObject(const drill::KubeApi& api, const std::string& group_path,
                              const nlohmann::json& resource) {
  constexpr long kTooManyRequests = 429, kServerErrors = 500;
  const std::string name = kube::TextAt(resource, "name");
  const nlohmann::json& verbs = kube::ListAt(resource, "verbs");
  if (std::find(verbs.begin(), verbs.end(), "watch") == verbs.end()) return absl::OkStatus();
  const absl::StatusOr<drill::KubeApi::Answer> answer = api.Ask(
      fmt::format("{}{}/{}/engram-switch", group_path,
                  kube::At(resource, "namespaced") == true ? "/namespaces/default" : "", name));
  if (answer.ok() && answer->status < kServerErrors && answer->status != kTooManyRequests)
    return absl::OkStatus();
  return absl::UnavailableError(fmt::format("its API server cannot read {} from its member", name));
}

absl::Status ReadEveryResource(const drill::KubeApi& api, std::set<std::string>* done) {
  ASSIGN_OR_RETURN(const auto services, api.List("/apis/apiregistration.k8s.io/v1/apiservices"));
  for (const nlohmann::json& service : services) {
    // Another server has the resources of one that names a Service.
    if (!kube::At(service, "spec.service").is_null()) continue;
    const std::string group = kube::TextAt(service, "spec.group");
    const std::string path =
        (group.empty() ? "/api/" : "/apis/" + group + "/") + kube::TextAt(service, "spec.version");
    if (done->contains(path)) continue;
    ASSIGN_OR_RETURN(const drill::KubeApi::Answer listed, api.Ask(path));
    // One of a deleted CRD lists nothing.
    const auto resources = nlohmann::json::parse(listed.body, nullptr, /*allow_exceptions=*/false);
    for (const nlohmann::json& resource : kube::ListAt(resources, "resources"))
      RETURN_IF_ERROR(ReadAbsentObject(api, path, resource));
    done->insert(path);
  }
  return absl::OkStatus();
}

}  // namespace

absl::Status AwaitReconnected(const engine::Fleet& fleet, const engine::Node& node) {
  if (!node.setup.api_server) return absl::OkStatus();
  ASSIGN_OR_RETURN(const recover::ApiClient server,
                   recover::ConnectApi(fleet, node.destination, node.setup, node.host.files));
  std::set<std::string> done;
  return fleet.Await([&] {
    RETURN_IF_ERROR(recover::IsReady(server.api));
    return ReadEveryResource(server.api, &done);
  });
}

}  // namespace switchover
