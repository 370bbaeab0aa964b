#include "undelete/follow_up.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "kube/diff.h"
#include "kube/metadata.h"
#include "undelete/cluster.h"
#include "undelete/execute.h"
#include "undelete/rules.h"

namespace undelete {
namespace {

bool IsOurEntry(const Json& entry) { return kube::At(entry, "manager") == kOurManager; }

// Without the entries for the status, which is not restored with the rest.
Json ManagersOfSettings(const Step& step) {
  Json managers = Json::array();
  for (const Json& entry : kube::ListAt(step.original, "metadata.managedFields")) {
    if (!entry.is_object() || kube::At(entry, "subresource") == "status" || IsOurEntry(entry))
      continue;
    managers.push_back(entry);
  }
  return managers;
}

bool IsSameManager(const Json& a, const Json& b) {
  const auto same = [&](const char* field) {
    return kube::TextAt(a, field) == kube::TextAt(b, field);
  };
  return same("manager") && same("operation") && same("subresource") &&
         (kube::At(a, "operation") == "Apply" || same("apiVersion"));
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

bool IsHeld(const Step& step) {
  return step.key.group == "batch" && !step.status.is_null() &&
         kube::At(step.object, "spec.suspend") != true;
}

bool HasItsRevision(const Step& step, const Json& live) {
  return kube::At(live, "status.currentRevision") == kube::At(step.status, "currentRevision") ||
         kube::NumberAt(live, "status.updatedReplicas") >= kube::NumberAt(live, "spec.replicas");
}

bool LacksStatus(const Step& step, const Json& live) {
  if (step.status.is_null()) return false;
  const Json& status = kube::At(live, "status");
  if (IsJob(step.key)) {
    return kube::NumberAt(status, "succeeded") + kube::NumberAt(status, "failed") == 0;
  }
  if (step.key.Is("apps", "statefulsets")) {
    return kube::NumberAt(status, "observedGeneration") == 0 || !HasItsRevision(step, live);
  }
  if (step.key.Is("batch", "cronjobs")) return kube::ListAt(status, "active").empty();
  if (!CrdOf(step.key).has_value()) return true;
  // A CRD's defaults may have filled the status. What a controller has written is newer than ours.
  const Json& managers = kube::ListAt(live, "metadata.managedFields");
  if (status.empty() || managers.empty()) return status.empty();
  return status != step.status &&
         std::none_of(managers.begin(), managers.end(),
                      [](const Json& entry) { return kube::At(entry, "subresource") == "status"; });
}

std::string CreatingManager(const Step& step) {
  const Json managers = ManagersOfSettings(step);
  const bool sole = managers.size() == 1 && kube::At(managers[0], "operation") == "Update" &&
                    kube::TextAt(managers[0], "subresource").empty();
  const std::string name = sole ? kube::TextAt(managers[0], "manager") : "";
  return name.empty() ? kOurManager : name;
}

bool IsAsCreated(const Step& step, const Json& sent, const Json& live) {
  if (live.is_null() || IsTerminating(live)) return false;
  for (const char* path : {"metadata.labels", "metadata.annotations"}) {
    for (const auto& entry : kube::At(sent, path).items()) {
      const Json& values = kube::At(live, path);
      if (!values.contains(entry.key()) || values[entry.key()] != entry.value()) return false;
    }
  }
  const Json& managers = kube::ListAt(live, "metadata.managedFields");
  const std::string ours = CreatingManager(step);
  const auto is_ours = [&](const Json& entry) { return kube::At(entry, "manager") == ours; };
  return (managers.empty() || std::any_of(managers.begin(), managers.end(), is_ours)) &&
         FirstDifference({.object = sent}, live).empty();
}

Json OriginalManagers(const Step& step, const Json& live) {
  const Json& current = kube::ListAt(live, "metadata.managedFields");
  Json managers = ManagersOfSettings(step);
  if (managers.empty() || std::none_of(current.begin(), current.end(), IsOurEntry)) return nullptr;
  for (const Json& entry : current) {
    if (IsOurEntry(entry)) continue;
    const auto known = std::find_if(managers.begin(), managers.end(),
                                    [&](const Json& other) { return IsSameManager(entry, other); });
    if (known == managers.end()) {
      managers.push_back(entry);
    } else if (kube::At(entry, "fieldsV1").is_object()) {
      (*known)["fieldsV1"].merge_patch(entry["fieldsV1"]);
    }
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

std::string NewAddresses(const Json& wanted, const Json& service) {
  std::vector<std::string> found;
  const auto compare = [&](const Json& before, const Json& after, const char* path,
                           const char* name) {
    const Json& value = kube::At(after, path);
    if (value.is_null() || value == kube::At(before, path)) return;
    found.push_back(
        fmt::format("{} {}", name, value.is_string() ? value.get<std::string>() : value.dump()));
  };
  compare(wanted, service, "spec.clusterIP", "cluster IP");
  const Json& old_ports = kube::ListAt(wanted, "spec.ports");
  const Json& new_ports = kube::ListAt(service, "spec.ports");
  for (size_t i = 0; i < std::min(old_ports.size(), new_ports.size()); ++i) {
    compare(old_ports[i], new_ports[i], "nodePort", "node port");
  }
  compare(wanted, service, "spec.healthCheckNodePort", "health check port");
  return fmt::format("{}", fmt::join(found, ", "));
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
