#include "undelete/revert.h"

#include <algorithm>
#include <span>
#include <string_view>

#include "kube/metadata.h"
#include "undelete/rules.h"
#include "undelete/volumes.h"

namespace undelete {
namespace {

// Field managers, by how their names begin. Deployment tools such as Argo CD are not among the
// controllers, because mistakes arrive through them.
constexpr std::string_view kControllerManagers[] = {"kube-controller-manager",
                                                    "cloud-controller-manager",
                                                    "clusterrole-aggregation-controller",
                                                    "kube-scheduler",
                                                    "kubelet",
                                                    "csi-",
                                                    "cainjector",
                                                    "cert-manager-cainjector"};
constexpr std::string_view kHandTools[] = {"kubectl",   "oc",       "k9s",     "k3s-kubectl",
                                           "dashboard", "headlamp", "Mozilla", "node-fetch"};

bool IsManagedBy(const Json& entry, std::span<const std::string_view> names) {
  const std::string manager = kube::TextAt(entry, "manager");
  return std::ranges::any_of(names,
                             [&](std::string_view name) { return manager.starts_with(name); });
}

bool IsAutoscaler(const Json& entry) {
  return kube::At(entry, "subresource") == "scale" && !IsManagedBy(entry, kHandTools);
}

// The index of the item that has the members of `key`, or the size of the list.
size_t IndexOfItem(const Json& list, const Json& key) {
  const auto has_key = [&](const Json& item) {
    for (const auto& member : key.items()) {
      if (!item.contains(member.key()) || item[member.key()] != member.value()) return false;
    }
    return true;
  };
  return static_cast<size_t>(std::find_if(list.begin(), list.end(), has_key) - list.begin());
}

// `fields` is a set in the form of managedFields: "f:NAME" is a member, "k:{...}" an item of a list
// and "." the container itself.
void CopyFields(const Json& fields, const Json& from, Json& to) {
  if (!fields.is_object()) return;
  if (fields.empty()) to = from;
  for (const auto& field : fields.items()) {
    const std::string name = field.key().substr(std::min<size_t>(2, field.key().size()));
    if (field.key().starts_with("f:") && from.contains(name)) {
      if (!to.is_object()) to = Json::object();
      CopyFields(field.value(), from[name], to[name]);
      if (to[name].is_null()) to.erase(name);
    } else if (field.key().starts_with("k:") && from.is_array()) {
      const Json key = Json::parse(name, nullptr, /*allow_exceptions=*/false);
      const size_t source = key.is_object() ? IndexOfItem(from, key) : from.size();
      if (source == from.size()) continue;
      if (!to.is_array()) to = Json::array();
      if (const size_t target = IndexOfItem(to, key); target < to.size()) {
        CopyFields(field.value(), from[source], to[target]);
      } else if (field.value().empty() || field.value().contains(".")) {
        to.push_back(from[source]);
      }
    }
  }
}

// Gives `to` the value that `from` has for a member of the map at `path`, or none.
void CopyMember(const Json& from, std::initializer_list<const char*> path, const std::string& name,
                Json& to) {
  const Json* map = &from;
  for (const char* member : path) map = &kube::At(*map, member);
  if (map->contains(name)) {
    kube::MemberAt(kube::MemberAt(to, path), {name.c_str()}) = (*map)[name];
  } else {
    EraseNames(to, path, {name.c_str()});
  }
}

// What the cluster has assigned, and what cannot be taken back.
void KeepAssigned(const kube::ObjectKey& key, const Json& live, Json& backup) {
  const auto keep = [&](std::initializer_list<const char*> members) {
    for (const char* member : members) CopyMember(live, {"spec"}, member, backup);
  };
  if (key.Is("", "services") && kube::At(backup, "spec.type") != "ExternalName" &&
      kube::At(live, "spec.type") != "ExternalName" && IsHeadless(backup) == IsHeadless(live)) {
    keep({"clusterIP", "clusterIPs"});
  }
  if (IsPod(key)) keep({"nodeName", "ephemeralContainers"});
  if (key.Is("", "nodes")) keep({"podCIDR", "podCIDRs", "providerID"});
  if (IsClaim(key)) keep({"volumeName", "resources"});
  if (IsVolume(key)) {
    keep({"claimRef", "capacity"});
    // Any other policy would have the data of a volume without a claim reclaimed at once.
    const bool held = !kube::AnnotationOf(live, kPolicyAnnotation).empty();
    if (IsRetained(live) && (held || kube::At(live, "status.phase") == "Released")) {
      keep({"persistentVolumeReclaimPolicy"});
      CopyMember(live, {"metadata", "annotations"}, kPolicyAnnotation, backup);
    }
  }
  if (IsJob(key) && kube::At(backup, "spec.manualSelector") != true) {
    keep({"selector"});
    for (const char* label : {"controller-uid", "batch.kubernetes.io/controller-uid"}) {
      CopyMember(live, {"metadata", "labels"}, label, backup);
      CopyMember(live, {"spec", "template", "metadata", "labels"}, label, backup);
    }
  }
  if (key.Is("", "secrets") && kube::At(live, "type") == "kubernetes.io/service-account-token") {
    CopyMember(live, {"metadata", "annotations"}, kAccountUidAnnotation, backup);
    CopyMember(live, {"data"}, "token", backup);
  }
}

void DropEmptyMetadata(Json& object) {
  for (const char* path : {"metadata.annotations", "metadata.labels"}) {
    if (kube::At(object, path).empty()) kube::EraseAt(object, path);
  }
}

}  // namespace

Json RevertedObject(const kube::ObjectKey& key, Json backup, const Json& live) {
  DropServerFields(key, backup);
  for (const Json& entry : kube::ListAt(live, "metadata.managedFields")) {
    const Json& fields = kube::At(entry, "fieldsV1");
    if (!fields.empty() && (IsAutoscaler(entry) || IsManagedBy(entry, kControllerManagers))) {
      CopyFields(fields, live, backup);
    }
  }
  for (const Json& side :
       {kube::At(backup, "metadata.annotations"), kube::At(live, "metadata.annotations")}) {
    for (const auto& annotation : side.items()) {
      if (!kube::IsControllerAnnotation(annotation.key())) continue;
      CopyMember(live, {"metadata", "annotations"}, annotation.key(), backup);
    }
  }
  for (const char* member : {"uid", "resourceVersion", "generation", "creationTimestamp",
                             "ownerReferences", "finalizers"}) {
    CopyMember(live, {"metadata"}, member, backup);
  }
  CopyMember(live, {}, "status", backup);
  KeepAssigned(key, live, backup);
  DropEmptyMetadata(backup);
  return backup;
}

bool HaveSameSettings(const kube::ObjectKey& key, const Json& older, const Json& newer) {
  return RevertedObject(key, older, newer) == RevertedObject(key, newer, newer);
}

std::string ScalingWarning(const kube::ObjectKey& key, const Json& live, const Json& reverted) {
  if (kube::At(reverted, "spec.persistentVolumeClaimRetentionPolicy.whenScaled") != "Delete" ||
      kube::ListAt(reverted, "spec.volumeClaimTemplates").empty() ||
      kube::NumberAt(reverted, "spec.replicas") >= kube::NumberAt(live, "spec.replicas")) {
    return "";
  }
  return kube::DisplayName(key) +
         " is scaled down, and its policy `whenScaled: Delete` deletes the claims of the pods that "
         "go, with their data";
}

}  // namespace undelete
