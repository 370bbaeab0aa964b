#include "pods/kube_api.h"

#include <algorithm>
#include <cstdlib>
#include <utility>

#include "base/input_file.h"
#include "base/random.h"
#include "base/status.h"
#include "pods/json_fields.h"

namespace pods {
namespace {

constexpr base::Duration kApiTimeout = std::chrono::seconds(5);
constexpr size_t kObjectBytesMax = 2 << 20;
constexpr size_t kAccountFileBytesMax = 64 << 10;

std::string AccountFile(std::string_view name) {
  return fmt::format("/var/run/secrets/kubernetes.io/serviceaccount/{}", name);
}

absl::StatusOr<std::string> ReadAccountLine(std::string_view name) {
  absl::StatusOr<std::string> text = base::ReadInputFile(AccountFile(name), kAccountFileBytesMax);
  if (!text.ok()) return absl::UnavailableError(text.status().message());
  return text->substr(0, text->find_first_of("\r\n"));
}

}  // namespace

absl::StatusOr<KubeApi> KubeApi::InPod(Names names, const net::Interrupt& interrupt) {
  const char* const host = std::getenv("KUBERNETES_SERVICE_HOST");
  const char* const port = std::getenv("KUBERNETES_SERVICE_PORT");
  if (host == nullptr || port == nullptr)
    return absl::FailedPreconditionError("KUBERNETES_SERVICE_HOST or its port is not set");
  const bool is_ipv6 = std::string_view(host).contains(':');
  ASSIGN_OR_RETURN(base::Url url,
                   base::ParseUrl(is_ipv6 ? fmt::format("https://[{}]:{}", host, port)
                                          : fmt::format("https://{}:{}", host, port)));
  ASSIGN_OR_RETURN(names.in_namespace, ReadAccountLine("namespace"));
  return KubeApi(std::move(names), std::move(url), interrupt);
}

absl::StatusOr<std::string> KubeApi::Call(net::HttpRequest request) const {
  // The kubelet replaces the token within the hour.
  ASSIGN_OR_RETURN(const std::string token, ReadAccountLine("token"));
  request.headers.emplace_back("Authorization", "Bearer " + token);
  request.headers.emplace_back("Accept", "application/json");
  absl::StatusOr<net::HttpAnswer> response = net::FetchOnce(
      url_, request,
      {.connect_timeout = kApiTimeout, .tls = {.trusted_ca_file = AccountFile("ca.crt")}},
      kApiTimeout, kObjectBytesMax, *interrupt_);
  if (!response.ok()) {
    return base::MakeStatus(absl::StatusCode::kUnavailable, "the API server does not respond: {}",
                            base::Message(response.status()));
  }
  if (response->head.status / 100 != 2) return DecodeFailure(response->head.status, response->body);
  return std::move(response->body);
}

absl::StatusOr<int> KubeApi::Replicas() const {
  ASSIGN_OR_RETURN(const std::string scale,
                   Call({.target = fmt::format("/apis/apps/v1/namespaces/{}/statefulsets/{}/scale",
                                               names_.in_namespace, names_.statefulset)}));
  return DecodeReplicas(scale);
}

std::string KubeApi::RecordPath() const {
  return fmt::format("/api/v1/namespaces/{}/configmaps/{}", names_.in_namespace, names_.Record());
}

absl::StatusOr<std::optional<Record>> KubeApi::ReadRecord() const {
  const absl::StatusOr<std::string> config_map = Call({.target = RecordPath()});
  if (absl::IsNotFound(config_map.status())) return std::nullopt;
  RETURN_IF_ERROR(config_map.status());
  ASSIGN_OR_RETURN(Record record, DecodeRecord(*config_map));
  return record;
}

absl::Status KubeApi::WriteRecord(const Record& record) const {
  // A role can limit a creation to one name only if that is an apply. Under a field manager of its
  // own, it conflicts with any other record that exists.
  const bool creates = record.version.empty();
  const std::string manager =
      creates ? fmt::format("engram-{:x}", base::SystemRandom().Next()) : "engram";
  return Call({.method = "PATCH",
               .target = fmt::format("{}?fieldManager={}", RecordPath(), manager),
               .headers = {{"Content-Type", creates ? "application/apply-patch+yaml"
                                                    : "application/merge-patch+json"}},
               .body = EncodeRecord(names_, record)})
      .status();
}

absl::StatusOr<int> DecodeReplicas(std::string_view scale) {
  const auto json = nlohmann::json::parse(scale, nullptr, /*allow_exceptions=*/false);
  const nlohmann::json* const replicas = FieldAt(json, {"spec", "replicas"});  // absent if 0
  if (TextAt(json, {"kind"}) != "Scale" || (replicas != nullptr && !replicas->is_number_unsigned()))
    return absl::UnavailableError("the API server's response is no Scale");
  if (replicas == nullptr) return 0;
  return static_cast<int>(std::min<uint64_t>(replicas->get<uint64_t>(), kPodsMax));
}

absl::Status DecodeFailure(int http_status, std::string_view body) {
  constexpr size_t kMessageBytesMax = 500;
  const auto json = nlohmann::json::parse(body, nullptr, /*allow_exceptions=*/false);
  const std::string reason = TextAt(json, {"reason"});
  absl::StatusCode code = absl::StatusCode::kUnavailable;
  if (reason == "NotFound") code = absl::StatusCode::kNotFound;
  if (reason == "Forbidden" || reason == "Unauthorized") code = absl::StatusCode::kPermissionDenied;
  return base::MakeStatus(code, "the API server responds {}: {}", http_status,
                          TextAt(json, {"message"}).substr(0, kMessageBytesMax));
}

}  // namespace pods
