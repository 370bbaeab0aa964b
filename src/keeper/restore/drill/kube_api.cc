#include "drill/kube_api.h"

#include <fmt/format.h>

#include "base/status.h"

namespace drill {
namespace {

using nlohmann::json;

constexpr size_t kAnswerBytesMax = size_t{256} << 20;
constexpr int kPageObjects = 500;
constexpr long kOk = 200, kCreated = 201, kNotFound = 404, kConflict = 409;

// What the API says is wrong.
absl::Status Refusal(const KubeApi::Answer& answer) {
  const json error = json::parse(answer.body, nullptr, /*allow_exceptions=*/false);
  const bool told = error.is_object() && error.contains("message") && error["message"].is_string();
  return base::MakeStatus(absl::StatusCode::kDataLoss, "HTTP {}: {}", answer.status,
                          told ? error["message"].get<std::string>() : answer.body.substr(0, 200));
}

}  // namespace

absl::StatusOr<KubeApi::Answer> KubeApi::Ask(const std::string& path,
                                             const std::string& body) const {
  return Send(body.empty() ? "GET" : "POST", path, body);
}

absl::StatusOr<KubeApi::Answer> KubeApi::Send(const char* method, const std::string& path,
                                              const std::string& body,
                                              const char* content_type) const {
  web::Request request{.method = method,
                       .url = url_ + path,
                       .body = body,
                       .body_bytes_max = kAnswerBytesMax,
                       .tls = tls_};
  request.connect_timeout = request.timeout;  // through a tunnel, it includes an ssh login
  if (!token_.empty()) request.headers.push_back("Authorization: Bearer " + token_);
  if (!body.empty()) request.headers.push_back(fmt::format("Content-Type: {}", content_type));
  absl::StatusOr<web::Response> answer = client_->Send(request);
  if (answer.ok()) return Answer{answer->status, std::move(answer->body)};
  return base::MakeStatus(absl::StatusCode::kUnavailable, "{} {}: {}", request.method, path,
                          base::Message(answer.status()));
}

absl::StatusOr<json> KubeApi::Get(const std::string& path) const {
  ASSIGN_OR_RETURN(const Answer answer, Ask(path));
  if (answer.status != kOk) return Refusal(answer);
  json parsed = json::parse(answer.body, nullptr, /*allow_exceptions=*/false);
  if (!parsed.is_object()) {
    return base::MakeStatus(absl::StatusCode::kDataLoss, "GET {}: no JSON object", path);
  }
  return parsed;
}

absl::Status KubeApi::Create(const std::string& path, const json& object) const {
  ASSIGN_OR_RETURN(const Answer answer, Ask(path, object.dump()));
  if (answer.status == kCreated || answer.status == kConflict) return absl::OkStatus();
  return Refusal(answer);
}

absl::Status KubeApi::Patch(const std::string& path, const json& patch) const {
  ASSIGN_OR_RETURN(const Answer answer,
                   Send("PATCH", path, patch.dump(), "application/merge-patch+json"));
  return answer.status == kOk ? absl::OkStatus() : Refusal(answer);
}

absl::Status KubeApi::Erase(const std::string& path) const {
  ASSIGN_OR_RETURN(const Answer answer, Send("DELETE", path, ""));
  return answer.status / 100 == 2 || answer.status == kNotFound ? absl::OkStatus()
                                                                : Refusal(answer);
}

template <typename Use>
absl::Status KubeApi::ForEachPage(const std::string& path, Use use) const {
  std::string next;
  do {
    const std::string page_path =
        fmt::format("{}?limit={}{}", path, kPageObjects,
                    next.empty() ? std::string() : "&continue=" + web::PercentEncode(next));
    ASSIGN_OR_RETURN(json page, Get(page_path));
    next = page.value("metadata", json::object()).value("continue", "");
    use(page["items"]);
  } while (!next.empty());
  return absl::OkStatus();
}

absl::StatusOr<std::vector<json>> KubeApi::List(const std::string& path) const {
  std::vector<json> objects;
  RETURN_IF_ERROR(ForEachPage(path, [&](json& items) {
    for (json& item : items) objects.push_back(std::move(item));
  }));
  return objects;
}

absl::StatusOr<uint64_t> KubeApi::Count(const std::string& path) const {
  uint64_t count = 0;
  RETURN_IF_ERROR(ForEachPage(path, [&](const json& items) { count += items.size(); }));
  return count;
}

absl::Status KubeApi::WriteKubeconfig(base::Files& files, const std::string& path) const {
  const json config = {
      {"apiVersion", "v1"},
      {"kind", "Config"},
      {"current-context", "drill"},
      {"clusters",
       {{{"name", "drill"},
         {"cluster", {{"server", url_}, {"certificate-authority", tls_.ca_file}}}}}},
      {"users", {{{"name", "drill"}, {"user", {{"token", token_}}}}}},
      {"contexts", {{{"name", "drill"}, {"context", {{"cluster", "drill"}, {"user", "drill"}}}}}}};
  return base::WriteFileAtomically(files, path, config.dump(2), 0600);
}

}  // namespace drill
