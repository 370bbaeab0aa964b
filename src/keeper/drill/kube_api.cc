#include "drill/kube_api.h"

#include <fmt/format.h>

#include "base/status.h"
#include "web/client.h"

namespace drill {
namespace {

using nlohmann::json;

constexpr size_t kAnswerBytesMax = size_t{256} << 20;
constexpr int kPageObjects = 500;
constexpr long kOk = 200, kCreated = 201, kConflict = 409;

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
  web::Request request{.method = body.empty() ? "GET" : "POST",
                       .url = url_ + path,
                       .headers = {fmt::format("Authorization: Bearer {}", token_)},
                       .body = body,
                       .body_bytes_max = kAnswerBytesMax,
                       .tls = {.skip_verify = true}};
  if (!body.empty()) request.headers.emplace_back("Content-Type: application/json");
  absl::StatusOr<web::Response> answer = web::Client().Send(request);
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
       {{{"name", "drill"}, {"cluster", {{"server", url_}, {"insecure-skip-tls-verify", true}}}}}},
      {"users", {{{"name", "drill"}, {"user", {{"token", token_}}}}}},
      {"contexts", {{{"name", "drill"}, {"context", {{"cluster", "drill"}, {"user", "drill"}}}}}}};
  return base::WriteFileAtomically(files, path, config.dump(2), 0600);
}

}  // namespace drill
