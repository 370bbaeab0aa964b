#include "undelete/rules.h"

#include <algorithm>
#include <initializer_list>
#include <string_view>

namespace undelete {
namespace {

// By the plural of a built-in resource. Everything else has kOtherRank.
constexpr std::pair<std::string_view, int> kRanks[] = {
    {"customresourcedefinitions", 0},
    {"namespaces", 1},
    {"storageclasses", 2},
    {"volumeattributesclasses", 2},
    {"priorityclasses", 2},
    {"runtimeclasses", 2},
    {"ingressclasses", 2},
    {"persistentvolumes", 3},
    {"persistentvolumeclaims", 4},
    {"serviceaccounts", 5},
    {"roles", 5},
    {"clusterroles", 5},
    {"rolebindings", 6},
    {"clusterrolebindings", 6},
    {"secrets", 7},
    // The last two must be in force before the first pod starts.
    {"configmaps", 8},
    {"limitranges", 8},
    {"networkpolicies", 8},
    {"services", 9},
    {"deployments", 10},
    {"statefulsets", 10},
    {"daemonsets", 10},
    {"replicasets", 10},
    {"replicationcontrollers", 10},
    {"cronjobs", 10},
    {"jobs", 10},
    {"pods", 10},
    // These refuse requests until their controller or server is running.
    {"resourcequotas", 12},
    {"apiservices", 12},
    {"mutatingwebhookconfigurations", 12},
    {"validatingwebhookconfigurations", 12}};
constexpr int kOtherRank = 11;

constexpr std::string_view kClusterMade[] = {"events",
                                             "nodes",
                                             "ipaddresses",
                                             "certificatesigningrequests",
                                             "volumeattachments",
                                             "csinodes",
                                             "csistoragecapacities",
                                             "resourceslices",
                                             "storageversions",
                                             "leasecandidates",
                                             "podcertificaterequests"};

bool IsBuiltin(const kube::ObjectKey& key) { return !CrdOf(key).has_value(); }

// Labels and annotations have dots in their names, which a path cannot hold.
void EraseNames(Json& object, std::initializer_list<const char*> path,
                std::initializer_list<const char*> names) {
  Json* map = &object;
  for (const char* member : path) {
    if (!map->contains(member)) return;
    map = &(*map)[member];
  }
  if (!map->is_object()) return;
  for (const char* name : names) map->erase(name);
}

// The Deployment creates its current ReplicaSet again; the others are its rollout history.
bool IsRolloutHistory(const Json& replica_set) {
  return kube::At(replica_set, "spec.replicas") == 0;
}

// Gives `to` the value that `from` has in a section, or none.
void CopyMember(const Json& from, const char* section, const char* member, Json& to) {
  const Json& value = kube::At(kube::At(from, section), member);
  if (value.is_null()) {
    EraseNames(to, {section}, {member});
  } else if (kube::At(to, section).is_object()) {
    to[section][member] = value;
  }
}

}  // namespace

int RankOf(const kube::ObjectKey& key) {
  if (!IsBuiltin(key)) return kOtherRank;
  for (const auto& [plural, rank] : kRanks) {
    if (plural == key.resource) return rank;
  }
  return kOtherRank;
}

bool HoldsData(const kube::ObjectKey& key) {
  return IsVolume(key) || IsClaim(key) || key.Is("", "secrets") || key.Is("", "configmaps") ||
         key.Is("", "services") || key.IsNamespace() || key.IsCrd();
}

const Json& ControllerOf(const Json& object) {
  static const Json none;
  for (const Json& owner : kube::ListAt(object, "metadata.ownerReferences")) {
    if (kube::At(owner, "controller") == true) return owner;
  }
  return none;
}

bool IsMadeByCluster(const kube::ObjectKey& key, const Json& object) {
  if (!IsBuiltin(key)) return false;
  const std::string& resource = key.resource;
  if (std::count(std::begin(kClusterMade), std::end(kClusterMade), resource) > 0) return true;
  if (resource == "configmaps") return key.name == "kube-root-ca.crt";

  const std::string controller = kube::TextAt(ControllerOf(object), "kind");
  if (resource == "replicasets") return controller == "Deployment" && !IsRolloutHistory(object);
  if (resource == "pods" || resource == "controllerrevisions" || resource == "endpointslices") {
    return !controller.empty();
  }
  // The claims of a pod's ephemeral volumes and devices.
  return controller == "Pod" && (IsClaim(key) || resource == "resourceclaims");
}

bool HasFinished(const kube::ObjectKey& key, const Json& object) {
  if (key.Is("", "pods")) {
    const std::string phase = kube::TextAt(object, "status.phase");
    return phase == "Succeeded" || phase == "Failed";
  }
  if (!key.Is("batch", "jobs")) return false;
  const Json& conditions = kube::ListAt(object, "status.conditions");
  return std::any_of(conditions.begin(), conditions.end(), [](const Json& condition) {
    const std::string type = kube::TextAt(condition, "type");
    return kube::At(condition, "status") == "True" &&
           (type == "Complete" || type == "Failed" || type == "SuccessCriteriaMet" ||
            type == "FailureTarget");
  });
}

void DropServerFields(const kube::ObjectKey& key, Json& object) {
  EraseNames(object, {"metadata"},
             {"uid", "resourceVersion", "generation", "creationTimestamp", "deletionTimestamp",
              "deletionGracePeriodSeconds", "selfLink", "managedFields"});
  if (IsBuiltin(key)) object.erase("status");
}

void PrepareForCreation(const kube::ObjectKey& key, Json& object) {
  DropServerFields(key, object);
  if (key.Is("batch", "jobs") && kube::At(object, "spec.manualSelector") != true) {
    kube::EraseAt(object, "spec.selector");
    // A Job without labels gets those of its template, the new UID among them.
    if (kube::At(object, "metadata.labels") == kube::At(object, "spec.template.metadata.labels")) {
      kube::EraseAt(object, "metadata.labels");
    }
    const auto labels = {"controller-uid", "batch.kubernetes.io/controller-uid"};
    EraseNames(object, {"metadata", "labels"}, labels);
    EraseNames(object, {"spec", "template", "metadata", "labels"}, labels);
  } else if (key.Is("", "pods")) {
    EraseNames(object, {"spec"}, {"nodeName", "ephemeralContainers", "priority"});
  } else if (IsClaim(key)) {
    // With it, the volume controller takes a claim whose UID its volume does not name for lost.
    EraseNames(object, {"metadata", "annotations"}, {"pv.kubernetes.io/bind-completed"});
  } else if (!IsBuiltin(key)) {
    // The generation starts at 1 again.
    kube::EraseAt(object, "status.observedGeneration");
  }
}

void UnbindClaim(Json& claim) {
  kube::EraseAt(claim, "spec.volumeName");
  EraseNames(claim, {"metadata", "annotations"},
             {"pv.kubernetes.io/bound-by-controller", "volume.kubernetes.io/selected-node"});
}

Json RevertedObject(const kube::ObjectKey& key, Json backup, const Json& live) {
  DropServerFields(key, backup);
  for (const char* member : {"uid", "resourceVersion", "generation", "creationTimestamp",
                             "ownerReferences", "finalizers"}) {
    CopyMember(live, "metadata", member, backup);
  }
  backup.erase("status");
  if (live.contains("status")) backup["status"] = live["status"];

  // Assigned by the cluster, and immutable.
  if (key.Is("", "services") && kube::At(backup, "spec.type") != "ExternalName") {
    for (const char* member : {"clusterIP", "clusterIPs"}) CopyMember(live, "spec", member, backup);
  }
  if (key.Is("", "pods")) CopyMember(live, "spec", "nodeName", backup);
  if (IsClaim(key)) CopyMember(live, "spec", "volumeName", backup);
  if (IsVolume(key)) CopyMember(live, "spec", "claimRef", backup);

  constexpr const char* kRolloutNumber = "deployment.kubernetes.io/revision";
  if (const Json& now = kube::At(live, "metadata.annotations"); now.contains(kRolloutNumber)) {
    Json& annotations = backup["metadata"]["annotations"];
    if (!annotations.is_object()) annotations = Json::object();
    annotations[kRolloutNumber] = now[kRolloutNumber];
  }
  return backup;
}

}  // namespace undelete
