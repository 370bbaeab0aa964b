#include "undelete/surplus.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>

#include "undelete/rules.h"
#include "undelete/workloads.h"

namespace undelete {
namespace {

bool RevertsPods(const Step& step) { return step.revert && !step.pod_versions.empty(); }

Surplus SurplusOf(const kube::ObjectKey& key, const Json& object, const std::string& why,
                  bool prune) {
  return {.key = key,
          .api_version = kube::TextAt(object, "apiVersion"),
          .uid = kube::TextAt(object, "metadata.uid"),
          .detail = prune ? why : why + "; --prune deletes it",
          .prune = prune};
}

// What the cluster makes is nobody's mistake, and what has an owner goes with that.
bool WasAddedByUser(const kube::ObjectKey& key, const Json& object) {
  return !IsMadeByCluster(key, object) && !IsTerminating(object) &&
         kube::ListAt(object, "metadata.ownerReferences").empty() &&
         !key.Is("coordination.k8s.io", "leases") && !key.Is("", "endpoints") &&
         !(key.Is("", "serviceaccounts") && key.name == "default");
}

// The UIDs of the objects whose deletion the garbage collector would carry on to storage.
std::set<std::string> OwnersOfStorage(const Versions& now, const Reader& read) {
  std::multimap<std::string, std::string> owners;
  std::vector<std::string> pending;
  for (const auto& [key, version] : now) {
    const auto object = read(key, version, {.metadata_only = true});
    if (!object.ok()) continue;
    const std::string uid = kube::TextAt(object->json, "metadata.uid");
    if (GuardsStorage(key) && !IsMadeByCluster(key, object->json)) pending.push_back(uid);
    for (const Json& owner : kube::ListAt(object->json, "metadata.ownerReferences")) {
      owners.emplace(uid, kube::TextAt(owner, "uid"));
    }
  }
  std::set<std::string> found;
  while (!pending.empty()) {
    const auto range = owners.equal_range(pending.back());
    pending.pop_back();
    for (auto owner = range.first; owner != range.second; ++owner) {
      if (found.insert(owner->second).second) pending.push_back(owner->second);
    }
  }
  return found;
}

void AddAddedObjects(const Comparison& states, const Selection& selection, const Reader& read,
                     Plan* plan) {
  for (const kube::ObjectKey& key : states.in_scope) {
    const Version& version = states.now.at(key);
    if (states.then.contains(key) || selection.Excludes(key) ||
        !selection.Matches(key, version, read)) {
      continue;
    }
    const auto object = read(key, version, {.metadata_only = true});
    if (!object.ok()) {
      plan->left_out.warnings.push_back(
          fmt::format("{} was added since, but cannot be read; it stays", kube::DisplayName(key)));
    } else if (WasAddedByUser(key, object->json)) {
      plan->surplus.push_back(SurplusOf(key, object->json, "added since", selection.prune));
    }
  }
  if (plan->surplus.empty()) return;

  const std::set<std::string> owners = OwnersOfStorage(states.now, read);
  for (Surplus& surplus : plan->surplus) {
    if (!GuardsStorage(surplus.key) && !owners.contains(surplus.uid)) continue;
    surplus.prune = false;
    surplus.detail = "added since, but never pruned, because data may go with it";
  }
  std::ranges::stable_sort(plan->surplus, std::greater(),
                           [](const Surplus& surplus) { return RankOf(surplus.key); });
}

// Two records of a release must not both be `deployed`.
void KeepSupersededRecords(Plan* plan) {
  std::set<kube::Release> upgraded;
  for (const Surplus& surplus : plan->surplus) {
    const auto record = kube::ParseReleaseRecord(surplus.key);
    if (!record.has_value() || surplus.prune || !upgraded.insert(record->release).second) continue;
    plan->left_out.warnings.push_back(
        fmt::format("Helm's history of the release {} -n {} stays as it is; --prune reverts it too",
                    record->release.name, record->release.ns));
  }
  std::erase_if(plan->steps, [&](const Step& step) {
    const auto record = kube::ParseReleaseRecord(step.key);
    return record.has_value() && upgraded.contains(record->release);
  });
}

// A StatefulSet waits for ever for a pod that does not get ready, and the others here never roll.
bool StaysAfterRevert(const Step& workload, const Json& pod) {
  if (workload.pod_versions.contains(VersionOfPod(pod, workload.original))) return false;
  if (kube::At(workload.original, "spec.updateStrategy.type") != "RollingUpdate") return true;
  return workload.key.Is("apps", "statefulsets") && !IsReadyPod(pod);
}

void AddStrayPods(const Versions& now, const Selection& selection, const Reader& read, Plan* plan) {
  std::map<std::string, const Step*> workloads;  // by today's UID
  std::set<std::string> namespaces;
  for (const Step& step : plan->steps) {
    if (!RevertsPods(step) || !now.contains(step.key)) continue;
    const auto object = read(step.key, now.at(step.key), {.metadata_only = true});
    if (object.ok()) workloads[kube::TextAt(object->json, "metadata.uid")] = &step;
    namespaces.insert(step.key.ns);
  }
  for (const auto& [key, version] : now) {
    if (!IsPod(key) || !namespaces.contains(key.ns) || selection.Excludes(key)) continue;
    const auto pod = read(key, version, {});
    if (!pod.ok() || IsTerminating(pod->json)) continue;
    const Json& controller = ControllerOf(pod->json);
    const auto workload = workloads.find(kube::TextAt(controller, "uid"));
    if (workload == workloads.end() || !StaysAfterRevert(*workload->second, pod->json)) continue;
    plan->surplus.push_back(
        SurplusOf(key, pod->json, "runs the undone version, and its controller does not replace it",
                  selection.prune));
    plan->surplus.back().workload = workload->second->key;
  }
}

}  // namespace

bool MayHaveSurplus(const Plan& plan, const Selection& selection) {
  return selection.revert && (!selection.by_name || std::ranges::any_of(plan.steps, RevertsPods));
}

void AddSurplus(const Comparison& states, const Selection& selection, const Reader& read,
                Plan* plan) {
  if (!selection.by_name) AddAddedObjects(states, selection, read, plan);
  KeepSupersededRecords(plan);
  AddStrayPods(states.now, selection, read, plan);
}

}  // namespace undelete
