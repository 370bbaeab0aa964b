#include "undelete/cluster.h"

#include <fmt/format.h>

#include <algorithm>
#include <thread>
#include <utility>
#include <vector>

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

std::string VersionPath(const std::string& version) {
  const size_t slash = version.find('/');
  if (slash == std::string::npos) return "/api" + PathSegment(version);
  return "/apis" + PathSegment(version.substr(0, slash)) + PathSegment(version.substr(slash + 1));
}

std::string CollectionPath(const Target& target) {
  std::string path = VersionPath(target.api_version);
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

absl::StatusOr<bool> Cluster::Serves(const Target& target) {
  ASSIGN_OR_RETURN(const Response response, api_.Call({.path = VersionPath(target.api_version)}));
  const Json& resources = kube::ListAt(response.body, "resources");
  return std::any_of(resources.begin(), resources.end(), [&](const Json& resource) {
    return kube::At(resource, "name") == target.key.resource;
  });
}

absl::StatusOr<Target> Cluster::Served(const Target& target) {
  const std::string& stored = target.api_version;
  const bool stable =
      stored.find("alpha") == std::string::npos && stored.find("beta") == std::string::npos;
  if (stable || target.key.group.empty() || CrdOf(target.key).has_value()) return target;

  const std::lock_guard lock(mutex_);
  std::string& served = served_[stored + " " + target.key.resource];
  if (!served.empty()) return Target{target.key, served};
  ASSIGN_OR_RETURN(const Response group,
                   api_.Call({.path = "/apis" + PathSegment(target.key.group)}));
  std::vector<std::string> candidates = {stored};
  for (const Json& version : kube::ListAt(group.body, "versions")) {
    candidates.push_back(kube::TextAt(version, "groupVersion"));
  }
  for (const std::string& candidate : candidates) {
    ASSIGN_OR_RETURN(const bool found, Serves({target.key, candidate}));
    if (found) return Target{target.key, served = candidate};
  }
  return Target{target.key, served = stored};
}

absl::StatusOr<Json> Cluster::Get(const Target& target) {
  ASSIGN_OR_RETURN(const Target served, Served(target));
  ASSIGN_OR_RETURN(Response response, api_.Call({.path = ObjectPath(served)}));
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

absl::StatusOr<Response> Cluster::Write(const char* method, const Target& target, Json object,
                                        bool protobuf) {
  ASSIGN_OR_RETURN(const Target served, Served(target));
  const bool creates = std::string_view(method) == "POST";
  Request request{.method = method,
                  .path = creates ? CollectionPath(served) + "?fieldManager=" + kCreatingManager
                                  : ObjectPath(served)};
  if (served.api_version != target.api_version) {
    // Field numbers mean nothing in another version. Names mostly do, and the server is told to
    // refuse those that it does not know rather than drop them.
    if (protobuf) {
      return absl::FailedPreconditionError(
          fmt::format("the API server does not serve {}", target.api_version));
    }
    object["apiVersion"] = served.api_version;
    request.path += creates ? "&fieldValidation=Strict" : "?fieldValidation=Strict";
  }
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
  return Write("POST", target, object, protobuf);
}

absl::StatusOr<Response> Cluster::Replace(const Target& target, const Json& object, bool protobuf) {
  return Write("PUT", target, object, protobuf);
}

absl::StatusOr<Response> Cluster::Patch(const Target& target, const Json& live, Json patch,
                                        const char* subresource) {
  ASSIGN_OR_RETURN(const Target served, Served(target));
  patch["metadata"]["resourceVersion"] = kube::TextAt(live, "metadata.resourceVersion");
  return api_.Call({.method = "PATCH",
                    .path = ObjectPath(served) + subresource,
                    .content_type = "application/merge-patch+json",
                    .body = patch.dump()});
}

}  // namespace undelete
