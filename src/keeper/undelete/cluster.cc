#include "undelete/cluster.h"

#include <fmt/format.h>

#include <algorithm>
#include <thread>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_replace.h"
#include "base/status.h"
#include "kube/secrets.h"

namespace undelete {
namespace {

constexpr auto kPollPause = std::chrono::milliseconds(100);
constexpr auto kEstablishTimeout = std::chrono::seconds(60);

std::string PathSegment(std::string_view text) {
  std::string segment = "/";
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    const bool plain = absl::ascii_isalnum(byte) || c == '-' || c == '.' || c == '_';
    segment += plain ? std::string(1, c) : fmt::format("%{:02X}", byte);
  }
  return segment;
}

std::string CollectionPath(const Target& target) {
  const std::string& version = target.api_version;
  const size_t slash = version.find('/');
  std::string path = slash == std::string::npos ? "/api" + PathSegment(version)
                                                : "/apis" + PathSegment(version.substr(0, slash)) +
                                                      PathSegment(version.substr(slash + 1));
  if (!target.key.ns.empty()) path += "/namespaces" + PathSegment(target.key.ns);
  return path + PathSegment(target.key.resource);
}

std::string ObjectPath(const Target& target) {
  return CollectionPath(target) + PathSegment(target.key.name);
}

}  // namespace

absl::Status Refusal(const Response& response, const Json& sent) {
  constexpr size_t kReasonBytesMax = 1000;
  std::string reason = kube::TextAt(response.body, "message");
  // Validation and admission webhooks may quote what they were sent.
  if (kube::IsSecret(sent)) {
    for (const Json& value : kube::At(sent, "data")) {
      std::string plain;
      if (!value.is_string() || !absl::Base64Unescape(value.get<std::string>(), &plain)) continue;
      const std::string trimmed(absl::StripAsciiWhitespace(plain));
      if (trimmed.size() < 3) continue;
      reason = absl::StrReplaceAll(reason,
                                   {{value.get<std::string>(), "(hidden)"}, {trimmed, "(hidden)"}});
    }
  }
  if (reason.size() > kReasonBytesMax) reason = reason.substr(0, kReasonBytesMax) + "...";
  return base::MakeStatus(absl::StatusCode::kFailedPrecondition, "refused (HTTP {}): {}",
                          response.status, reason);
}

absl::StatusOr<Json> Cluster::Get(const Target& target) {
  ASSIGN_OR_RETURN(Response response, api_.Call({.path = ObjectPath(target)}));
  if (response.status == 404) return Json();
  if (!response.ok()) return Refusal(response);
  if (kube::TextAt(response.body, "metadata.uid").empty()) {
    return absl::FailedPreconditionError("the server's response is not a Kubernetes object");
  }
  return std::move(response.body);
}

std::chrono::steady_clock::time_point Cluster::BeginWaiting(const Target& target,
                                                            const Json& live) {
  constexpr size_t kNamedMax = 3;
  const std::lock_guard lock(mutex_);
  if (awaited_.insert(target.key).second && awaited_.size() <= kNamedMax && options_.on_note) {
    options_.on_note(fmt::format("{} is still terminating (since {}); {}",
                                 kube::DisplayName(target.key),
                                 kube::TextAt(live, "metadata.deletionTimestamp"),
                                 options_.dry_run ? "--yes waits until it is gone" : "waiting"));
  }
  if (!wait_until_.has_value()) wait_until_ = std::chrono::steady_clock::now() + options_.wait;
  return *wait_until_;
}

absl::StatusOr<Json> Cluster::GetSettled(const Target& target) {
  while (true) {
    ASSIGN_OR_RETURN(Json live, Get(target));
    if (!IsTerminating(live)) return live;
    const auto deadline = BeginWaiting(target, live);
    if (options_.dry_run) return Json();
    if (std::chrono::steady_clock::now() >= deadline) {
      return absl::DeadlineExceededError(
          "still terminating: `kubectl describe` shows the finalizers that hold it; run again when "
          "it is gone, or raise --wait");
    }
    std::this_thread::sleep_for(2 * kPollPause);
  }
}

absl::Status Cluster::AwaitEstablished(const Target& crd) {
  const auto deadline = std::chrono::steady_clock::now() + kEstablishTimeout;
  while (std::chrono::steady_clock::now() < deadline) {
    ASSIGN_OR_RETURN(const Json live, Get(crd));
    for (const Json& condition : kube::ListAt(live, "status.conditions")) {
      const std::string type = kube::TextAt(condition, "type");
      const std::string status = kube::TextAt(condition, "status");
      if (type == "Established" && status == "True") return absl::OkStatus();
      if (type == "NamesAccepted" && status == "False") {
        return absl::FailedPreconditionError(kube::TextAt(condition, "message"));
      }
    }
    std::this_thread::sleep_for(kPollPause);
  }
  return absl::DeadlineExceededError("not established within a minute");
}

absl::StatusOr<Response> Cluster::Write(Request request, const Json& object, bool protobuf) {
  if (protobuf) {
    request.content_type = "application/vnd.kubernetes.protobuf";
    ASSIGN_OR_RETURN(request.body, kube::EncodeProtobuf(object));
  } else {
    request.content_type = "application/json";
    request.body = object.dump();
  }
  return api_.Call(request);
}

absl::StatusOr<Response> Cluster::Create(const Target& target, const Json& object, bool protobuf) {
  return Write(
      {.method = "POST", .path = CollectionPath(target) + "?fieldManager=" + kCreatingManager},
      object, protobuf);
}

absl::StatusOr<Response> Cluster::Replace(const Target& target, const Json& object, bool protobuf) {
  return Write({.method = "PUT", .path = ObjectPath(target)}, object, protobuf);
}

absl::StatusOr<Response> Cluster::Patch(const Target& target, const Json& live, Json patch,
                                        const char* subresource) {
  patch["metadata"]["resourceVersion"] = kube::TextAt(live, "metadata.resourceVersion");
  return api_.Call({.method = "PATCH",
                    .path = ObjectPath(target) + subresource,
                    .content_type = "application/merge-patch+json",
                    .body = patch.dump()});
}

}  // namespace undelete
