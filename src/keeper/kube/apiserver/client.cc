#include "apiserver/client.h"

#include <fmt/format.h>

#include "base/status.h"
#include "text/escape.h"

namespace apiserver {
namespace {

using nlohmann::json;

constexpr int kPageObjects = 500;
constexpr int kStatusNestingMax = 16;
constexpr long kOk = 200, kCreated = 201, kNotFound = 404, kConflict = 409;

// What the API says is wrong.
absl::Status Refusal(const web::Response& response) {
  json body = BodyOf(response, kStatusNestingMax);
  const json& message = body["message"];
  return base::MakeStatus(absl::StatusCode::kDataLoss, "HTTP {}: {}", response.status,
                          message.is_string() ? message.get<std::string>() : "no reason is given");
}

}  // namespace

json BodyOf(const web::Response& response, int nesting_max) {
  constexpr size_t kQuotedBytesMax = 200;
  const std::string& text = response.body;
  bool too_deep = false;
  const auto limit = [&](int depth, json::parse_event_t, json&) {
    too_deep = too_deep || depth > nesting_max;
    return !too_deep;
  };
  json body = json::parse(text, limit, /*allow_exceptions=*/false);
  if (body.is_object() && !too_deep) return body;
  // Truncated JSON may be a Secret.
  return {{"message", text.starts_with('{') ? "the response is malformed"
                                            : text::Escape(text.substr(0, kQuotedBytesMax))}};
}

absl::StatusOr<web::Response> Client::Send(const Request& request) const {
  web::Request sent{.method = request.method,
                    .url = access_.url + request.path,
                    .headers = access_.headers,
                    .body = request.body,
                    .body_bytes_max = access_.response_bytes_max,
                    .connect_timeout = access_.connect_timeout,
                    .timeout = access_.timeout,
                    .tls = access_.tls,
                    .proxy = access_.proxy};
  sent.headers.emplace_back("User-Agent: engram-keeper");
  if (!access_.authorization.empty()) {
    sent.headers.push_back("Authorization: " + access_.authorization);
  }
  if (!request.content_type.empty()) {
    sent.headers.push_back("Content-Type: " + request.content_type);
  }
  return http_->Send(sent);
}

absl::StatusOr<web::Response> Client::SendOrName(const Request& request) const {
  absl::StatusOr<web::Response> response = Send(request);
  if (response.ok()) return response;
  return base::MakeStatus(absl::StatusCode::kUnavailable, "{} {}: {}", request.method, request.path,
                          base::Message(response.status()));
}

absl::StatusOr<web::Response> Client::Ask(const std::string& path) const {
  return SendOrName({.path = path});
}

absl::StatusOr<json> Client::Get(const std::string& path) const {
  ASSIGN_OR_RETURN(const web::Response response, Ask(path));
  if (response.status != kOk) return Refusal(response);
  json parsed = json::parse(response.body, nullptr, /*allow_exceptions=*/false);
  if (!parsed.is_object()) {
    return base::MakeStatus(absl::StatusCode::kDataLoss, "GET {}: no JSON object", path);
  }
  return parsed;
}

absl::Status Client::Create(const std::string& path, const json& object) const {
  ASSIGN_OR_RETURN(const web::Response response,
                   SendOrName({"POST", path, "application/json", object.dump()}));
  if (response.status == kCreated || response.status == kConflict) return absl::OkStatus();
  return Refusal(response);
}

absl::Status Client::Patch(const std::string& path, const json& patch) const {
  ASSIGN_OR_RETURN(const web::Response response,
                   SendOrName({"PATCH", path, "application/merge-patch+json", patch.dump()}));
  return response.status == kOk ? absl::OkStatus() : Refusal(response);
}

absl::Status Client::Erase(const std::string& path) const {
  ASSIGN_OR_RETURN(const web::Response response, SendOrName({.method = "DELETE", .path = path}));
  return response.ok() || response.status == kNotFound ? absl::OkStatus() : Refusal(response);
}

template <typename Use>
absl::Status Client::ForEachPage(const std::string& path, Use use) const {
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

absl::StatusOr<std::vector<json>> Client::List(const std::string& path) const {
  std::vector<json> objects;
  RETURN_IF_ERROR(ForEachPage(path, [&](json& items) {
    for (json& item : items) objects.push_back(std::move(item));
  }));
  return objects;
}

absl::StatusOr<uint64_t> Client::Count(const std::string& path) const {
  uint64_t count = 0;
  RETURN_IF_ERROR(ForEachPage(path, [&](const json& items) { count += items.size(); }));
  return count;
}

}  // namespace apiserver
