#include "undelete/follow_up.h"

#include <fmt/format.h>

#include <algorithm>

#include "kube/diff.h"
#include "undelete/cluster.h"
#include "undelete/execute.h"

namespace undelete {
namespace {

bool HasApplier(const Json& managers) {
  return std::any_of(managers.begin(), managers.end(), [](const Json& entry) {
    return kube::At(entry, "operation") == "Apply" && kube::TextAt(entry, "subresource").empty();
  });
}

// What a user may have set on a service account.
Json AccountSettings(const Json& account) {
  Json settings;
  for (const char* field : {"imagePullSecrets", "secrets", "automountServiceAccountToken"}) {
    if (!kube::At(account, field).empty()) settings[field] = account[field];
  }
  for (const char* field : {"labels", "annotations"}) {
    const Json& values = kube::At(kube::At(account, "metadata"), field);
    if (!values.empty()) settings["metadata"][field] = values;
  }
  return settings;
}

}  // namespace

bool IsPending(const Step& step, const Json& live) {
  const Json& annotations = kube::At(live, "metadata.annotations");
  return annotations.contains(kPendingAnnotation) && annotations[kPendingAnnotation] == step.uid;
}

bool HasCustomStatus(const Step& step) { return !kube::At(step.object, "status").empty(); }

Json OriginalManagers(const Step& step, const Json& live) {
  const Json& original = kube::ListAt(step.original, "metadata.managedFields");
  const Json& current = kube::ListAt(live, "metadata.managedFields");
  const auto is_ours = [](const Json& entry) {
    return kube::At(entry, "manager") == kCreatingManager;
  };
  if (!HasApplier(original) || HasApplier(current) ||
      std::none_of(current.begin(), current.end(), is_ours)) {
    return nullptr;
  }
  Json managers = Json::array();
  for (const Json& entry : original) {
    if (kube::At(entry, "subresource") != "status" && !is_ours(entry)) managers.push_back(entry);
  }
  for (const Json& entry : current) {
    if (!is_ours(entry)) managers.push_back(entry);
  }
  return managers;
}

Json DefaultAccountPatch(const Step& step, const Json& live) {
  return AccountSettings(live).is_null() ? AccountSettings(step.object) : Json();
}

std::string DropTakenAddresses(const Response& refusal, Json& service) {
  if (!kube::At(service, "spec").is_object()) return "";
  Json& spec = service["spec"];
  std::string dropped;
  const auto drop = [&](Json& from, const char* field, const char* name) {
    if (!from.contains(field)) return;
    const Json& value = from[field];
    dropped += fmt::format("{}{} {}", dropped.empty() ? "" : ", ", name,
                           value.is_string() ? value.get<std::string>() : value.dump());
    from.erase(field);
  };

  for (const Json& cause : kube::ListAt(refusal.body, "details.causes")) {
    const std::string field = kube::TextAt(cause, "field");
    if (field.starts_with("spec.clusterIP") && kube::At(spec, "clusterIP") != "None") {
      drop(spec, "clusterIP", "cluster IP");
      spec.erase("clusterIPs");
    }
    for (size_t i = 0; i < kube::ListAt(spec, "ports").size(); ++i) {
      if (field == fmt::format("spec.ports[{}].nodePort", i))
        drop(spec["ports"][i], "nodePort", "node port");
    }
  }
  // The API server reports this one as an internal error, without a field.
  if (kube::TextAt(refusal.body, "message").find("HealthCheck NodePort") != std::string::npos) {
    drop(spec, "healthCheckNodePort", "health check port");
  }
  return dropped;
}

std::string FirstDifference(const Step& step, const Json& live) {
  for (const kube::FieldChange& change : kube::Compare(step.object, live)) {
    const std::string ours = change.before.value_or("null");
    const bool unset = ours == "null" || ours == "{}" || ours == "[]";
    if (!unset && !change.InStatus() && !change.path.starts_with("metadata.") &&
        change.path != "apiVersion" &&
        change.path.find(kube::kUnknownMember) == std::string::npos) {
      return change.path;
    }
  }
  return "";
}

}  // namespace undelete
