#include "undelete/cluster.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <thread>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_replace.h"
#include "base/base64.h"
#include "base/status.h"
#include "base/status_mark.h"
#include "kube/secrets.h"
#include "undelete/rules.h"
#include "web/client.h"

namespace undelete {
namespace {

constexpr auto kPollPause = std::chrono::milliseconds(100);
constexpr auto kEstablishTimeout = std::chrono::seconds(60);

std::string PathSegment(std::string_view text) { return "/" + web::PercentEncode(text); }

// As Go writes it. Controllers compare the data of ControllerRevisions byte by byte.
std::string GoJson(const Json& object) {
  return absl::StrReplaceAll(object.dump(), {{"<", "\\u003c"},
                                             {">", "\\u003e"},
                                             {"&", "\\u0026"},
                                             {"\xe2\x80\xa8", "\\u2028"},
                                             {"\xe2\x80\xa9", "\\u2029"}});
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

constexpr base::StatusMark kDenial{"engram-keeper/denial"};

// Admission refuses with the same code and reason, so only the server's text tells them apart.
bool IsFromAuthorizer(const Response& response) {
  const std::string message = kube::TextAt(response.body, "message");
  return message.find("\" cannot ", message.find("is forbidden: User \"")) != std::string::npos;
}

}  // namespace

absl::Status Refusal(const Response& response, const Json& sent) {
  constexpr size_t kReasonBytesMax = 1000;
  std::string reason = kube::TextAt(response.body, "message");
  // Validation and admission webhooks may quote what they were sent.
  if (kube::IsSecret(sent)) {
    for (const Json& value : kube::At(sent, "data")) {
      if (!value.is_string()) continue;
      const std::string plain = base::DecodeBase64(value.get<std::string>()).value_or("");
      const std::string trimmed(absl::StripAsciiWhitespace(plain));
      if (trimmed.size() < 3) continue;
      reason = absl::StrReplaceAll(reason,
                                   {{value.get<std::string>(), "(hidden)"}, {trimmed, "(hidden)"}});
    }
  }
  if (reason.size() > kReasonBytesMax) reason = reason.substr(0, kReasonBytesMax) + "...";
  absl::Status refusal = base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                                          "refused (HTTP {}): {}", response.status, reason);
  return IsFromAuthorizer(response) ? kDenial.On(refusal) : refusal;
}

bool IsDenial(const absl::Status& refusal) { return kDenial.IsOn(refusal); }

absl::StatusOr<bool> Cluster::Serves(const Target& target) {
  ASSIGN_OR_RETURN(const Response response, api_.Call({.path = VersionPath(target.api_version)}));
  const Json& resources = kube::ListAt(response.body, "resources");
  return std::any_of(resources.begin(), resources.end(), [&](const Json& resource) {
    return kube::At(resource, "name") == target.key.resource;
  });
}

void Cluster::NoteCrd(const Json& crd) {
  CustomVersions versions{.convertible = kube::At(crd, "spec.conversion.strategy") != "Webhook"};
  for (const Json& version : kube::ListAt(crd, "spec.versions")) {
    if (kube::At(version, "served") != true) continue;
    versions.served.push_back(kube::TextAt(crd, "spec.group") + "/" +
                              kube::TextAt(version, "name"));
  }
  const base::MutexLock lock(mutex_);
  custom_[kube::TextAt(crd, "metadata.name")] = std::move(versions);
}

Cluster::CustomVersions Cluster::VersionsOfCustom(const kube::ObjectKey& key) {
  const base::MutexLock lock(mutex_);
  const auto found = custom_.find(key.resource + "." + key.group);
  return found == custom_.end() ? CustomVersions() : found->second;
}

absl::StatusOr<Target> Cluster::Served(const Target& target) {
  const std::string& stored = target.api_version;
  if (CrdOf(target.key).has_value()) {
    const std::vector<std::string> served = VersionsOfCustom(target.key).served;
    if (served.empty() || std::ranges::count(served, stored) > 0) return target;
    return Target{target.key, served.back()};
  }
  const bool stable =
      stored.find("alpha") == std::string::npos && stored.find("beta") == std::string::npos;
  if (stable || target.key.group.empty()) return target;

  const base::MutexLock lock(mutex_);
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

absl::StatusOr<std::vector<Json>> Cluster::List(const Target& collection) {
  std::vector<Json> objects;
  std::string next;
  do {
    ASSIGN_OR_RETURN(Response page,
                     api_.Call({.path = CollectionPath(collection) +
                                        "?limit=200&continue=" + web::PercentEncode(next),
                                .may_be_unavailable = true}));
    if (page.status == 404) break;
    if (!page.ok()) return Refusal(page);
    for (const Json& object : kube::ListAt(page.body, "items")) objects.push_back(object);
    next = kube::TextAt(page.body, "metadata.continue");
  } while (!next.empty());
  return objects;
}

absl::StatusOr<std::vector<Target>> Cluster::CollectionsIn(const std::string& ns) {
  ASSIGN_OR_RETURN(const Response groups, api_.Call({.path = "/apis"}));
  if (!groups.ok()) return Refusal(groups);
  std::vector<std::pair<std::string, std::string>> versions = {{"", "v1"}};
  for (const Json& group : kube::ListAt(groups.body, "groups")) {
    for (const Json& version : kube::ListAt(group, "versions")) {
      versions.emplace_back(kube::TextAt(group, "name"), kube::TextAt(version, "groupVersion"));
    }
  }
  std::set<kube::ObjectKey> seen;
  std::vector<Target> collections;
  for (const auto& [group, version] : versions) {
    ASSIGN_OR_RETURN(const Response response,
                     api_.Call({.path = VersionPath(version), .may_be_unavailable = true}));
    for (const Json& resource : kube::ListAt(response.body, "resources")) {
      const kube::ObjectKey key{group, kube::TextAt(resource, "name"), ns, ""};
      const Json& verbs = kube::ListAt(resource, "verbs");
      if (kube::At(resource, "namespaced") == true && key.resource != "events" &&
          std::count(verbs.begin(), verbs.end(), Json("list")) > 0 &&
          std::count(verbs.begin(), verbs.end(), Json("delete")) > 0 && seen.insert(key).second) {
        collections.push_back({key, version});
      }
    }
  }
  return collections;
}

absl::StatusOr<bool> Cluster::HasAdmission() {
  ASSIGN_OR_RETURN(const Response response, api_.Call({.path = VersionPath(kAdmissionVersion)}));
  return response.ok() && kube::At(response.body, "kind") == "APIResourceList";
}

absl::StatusOr<Json> Cluster::Await(const Target& target, Deadline deadline,
                                    absl::FunctionRef<bool(const Json&)> done) {
  while (true) {
    ASSIGN_OR_RETURN(Json live, Get(target));
    if (done(live) || std::chrono::steady_clock::now() >= deadline) return live;
    std::this_thread::sleep_for(kPollPause);
  }
}

absl::Status Cluster::AwaitEstablished(const Target& crd) {
  std::string conflict;
  ASSIGN_OR_RETURN(const Json live, Await(crd, After(kEstablishTimeout), [&](const Json& now) {
                     for (const Json& condition : kube::ListAt(now, "status.conditions")) {
                       if (kube::At(condition, "type") == "NamesAccepted" &&
                           kube::At(condition, "status") == "False") {
                         conflict = kube::TextAt(condition, "message");
                       }
                     }
                     return HasCondition(now, "Established") || !conflict.empty();
                   }));
  if (HasCondition(live, "Established")) return absl::OkStatus();
  return conflict.empty() ? absl::DeadlineExceededError("not established within a minute")
                          : absl::FailedPreconditionError(conflict);
}

absl::StatusOr<Response> Cluster::Write(const char* method, const Target& target, Json object,
                                        const WriteOptions& options) {
  ASSIGN_OR_RETURN(const Target served, Served(target));
  const bool creates = std::string_view(method) == "POST";
  Request request{.method = method,
                  .path = (creates ? CollectionPath(served) : ObjectPath(served)) +
                          "?fieldManager=" + web::PercentEncode(options.manager) +
                          (options.dry_run ? "&dryRun=All" : "")};
  if (served.api_version != target.api_version) {
    if (!VersionsOfCustom(target.key).convertible) {
      return absl::FailedPreconditionError(
          fmt::format("it is stored as {}, which only its CRD's webhook can convert: set `served: "
                      "true` for that version",
                      target.api_version));
    }
    // Field numbers mean nothing in another version. Names mostly do, and the server is told to
    // refuse those that it does not know rather than drop them.
    if (options.protobuf) {
      return absl::FailedPreconditionError(
          fmt::format("the API server does not serve {}", target.api_version));
    }
    object["apiVersion"] = served.api_version;
    request.path += "&fieldValidation=Strict";
  }
  if (options.protobuf) {
    request.content_type = "application/vnd.kubernetes.protobuf";
    ASSIGN_OR_RETURN(request.body, kube::EncodeProtobuf(object));
  } else {
    request.content_type = "application/json";
    request.body = GoJson(object);
  }
  ASSIGN_OR_RETURN(Response response, api_.Call(request));
  if (creates && response.status == 404 && !response.body.contains("details")) {
    response.body["message"] = fmt::format("the API server does not serve {} in {}",
                                           target.key.resource, served.api_version);
  }
  return response;
}

absl::StatusOr<Response> Cluster::Create(const Target& target, const Json& object,
                                         const WriteOptions& options) {
  return Write("POST", target, object, options);
}

absl::StatusOr<Response> Cluster::Update(const Target& target, const Json& object,
                                         const WriteOptions& options) {
  return Write("PUT", target, object, options);
}

absl::StatusOr<Response> Cluster::Patch(const Target& target, const Json& live, Json patch,
                                        const char* subresource) {
  ASSIGN_OR_RETURN(const Target served, Served(target));
  patch["metadata"]["resourceVersion"] = kube::TextAt(live, "metadata.resourceVersion");
  return api_.Call({.method = "PATCH",
                    .path = ObjectPath(served) + subresource + "?fieldManager=" + kOurManager,
                    .content_type = "application/merge-patch+json",
                    .body = patch.dump()});
}

absl::StatusOr<Response> Cluster::DeleteObject(const Target& target, const std::string& uid,
                                               const DeleteOptions& options) {
  ASSIGN_OR_RETURN(const Target served, Served(target));
  Json body = {{"apiVersion", "v1"},
               {"kind", "DeleteOptions"},
               {"preconditions", {{"uid", uid}}},
               {"propagationPolicy", options.orphan       ? "Orphan"
                                     : options.foreground ? "Foreground"
                                                          : "Background"}};
  if (options.at_once) body["gracePeriodSeconds"] = 0;
  if (options.dry_run) body["dryRun"] = Json::array({"All"});
  return api_.Call({.method = "DELETE",
                    .path = ObjectPath(served),
                    .content_type = "application/json",
                    .body = body.dump()});
}

absl::StatusOr<Response> Cluster::Finalize(Json name_space) {
  const Target target{{.resource = "namespaces", .name = kube::TextAt(name_space, "metadata.name")},
                      "v1"};
  name_space["spec"] = {{"finalizers", Json::array()}};
  return api_.Call({.method = "PUT",
                    .path = ObjectPath(target) + "/finalize",
                    .content_type = "application/json",
                    .body = name_space.dump()});
}

}  // namespace undelete
