#include "undelete/rules.h"

#include <algorithm>
#include <string_view>

#include "kube/metadata.h"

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
    // It counts what exists by then, and must be in force before the first pod starts.
    {"resourcequotas", 10},
    {"controllerrevisions", 12},
    {"replicasets", 12},
    {"jobs", 12},
    {"deployments", 13},
    {"statefulsets", 13},
    {"daemonsets", 13},
    {"replicationcontrollers", 13},
    {"cronjobs", 13},
    // These refuse requests until their server is running.
    {"apiservices", kLastRank},
    {"mutatingwebhookconfigurations", kLastRank},
    {"validatingwebhookconfigurations", kLastRank}};
constexpr int kPodRank = 11;
constexpr int kOtherRank = 14;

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

// The API server adds the keys of these lists to the selector, and refuses a pod that has both.
void DropMergedLabelKeys(Json& json) {
  if (!json.is_structured()) return;
  for (Json& child : json) DropMergedLabelKeys(child);
  for (const char* list : {"matchLabelKeys", "mismatchLabelKeys"}) {
    for (const Json& key : Json(kube::ListAt(json, list))) {
      Json terms = Json::array();
      for (const Json& term : kube::ListAt(json, "labelSelector.matchExpressions")) {
        if (kube::At(term, "key") != key) terms.push_back(term);
      }
      kube::MemberAt(json, {"labelSelector", "matchExpressions"}) = std::move(terms);
    }
  }
}

}  // namespace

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

int RankOf(const kube::ObjectKey& key) {
  if (!IsBuiltin(key)) return kOtherRank;
  if (IsPod(key)) return kPodRank;
  for (const auto& [plural, rank] : kRanks) {
    if (plural == key.resource) return rank;
  }
  return kOtherRank;
}

bool HoldsData(const kube::ObjectKey& key) {
  return IsVolume(key) || IsClaim(key) || key.Is("", "secrets") || key.Is("", "configmaps") ||
         key.Is("", "services") || key.IsNamespace() || key.IsCrd();
}

bool PrecedesOwner(const kube::ObjectKey& key, const Json& object) {
  const Json& controller = ControllerOf(object);
  return HoldsData(key) || IsQuota(key) || key.Is("", "limitranges") ||
         key.Is("", "serviceaccounts") || key.Is("apps", "replicasets") ||
         key.Is("apps", "controllerrevisions") || (IsPod(key) && !controller.is_null()) ||
         (IsJob(key) && kube::At(controller, "kind") == "CronJob");
}

bool HasCondition(const Json& object, const char* type) {
  const Json& conditions = kube::ListAt(object, "status.conditions");
  return std::any_of(conditions.begin(), conditions.end(), [&](const Json& condition) {
    return kube::At(condition, "type") == type && kube::At(condition, "status") == "True";
  });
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
  return IsJob(key) &&
         (HasCondition(object, "Complete") || HasCondition(object, "SuccessCriteriaMet") ||
          HasCondition(object, "Failed") || HasCondition(object, "FailureTarget"));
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
    DropMergedLabelKeys(object);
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

void DropToken(Json& secret) {
  EraseNames(secret, {"metadata", "annotations"}, {kAccountUidAnnotation});
  kube::EraseAt(secret, "data.token");
}

std::string NewTokenWarning(const kube::ObjectKey& secret) {
  return kube::DisplayName(secret) +
         " gets a new token: the old one was valid only for the deleted service account";
}

}  // namespace undelete
