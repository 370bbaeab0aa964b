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

// What the garbage collector would delete with an object.
class Ownership {
 public:
  struct Dependent {
    kube::ObjectKey key;
    std::string uid;
    bool made_by_cluster = false;

    bool IsStorage() const { return GuardsStorage(key) && !made_by_cluster; }
  };

  Ownership(const Versions& now, const Reader& read) {
    for (const auto& [key, version] : now) {
      const auto object = read(key, version, {.metadata_only = true});
      if (!object.ok()) continue;
      const Json& json = object->json;
      for (const Json& owner : kube::ListAt(json, "metadata.ownerReferences")) {
        by_owner_.emplace(
            kube::TextAt(owner, "uid"),
            Dependent{key, kube::TextAt(json, "metadata.uid"), IsMadeByCluster(key, json)});
      }
    }
  }

  std::vector<Dependent> DirectlyOf(const std::string& uid) const {
    std::vector<Dependent> found;
    const auto range = by_owner_.equal_range(uid);
    for (auto one = range.first; one != range.second; ++one) found.push_back(one->second);
    return found;
  }

  std::vector<Dependent> AllOf(const std::string& uid) const {
    std::vector<Dependent> found = DirectlyOf(uid);
    std::set<std::string> seen = {uid};
    for (size_t i = 0; i < found.size(); ++i) {
      if (!seen.insert(found[i].uid).second) continue;
      const std::vector<Dependent> more = DirectlyOf(found[i].uid);
      found.insert(found.end(), more.begin(), more.end());
    }
    return found;
  }

 private:
  std::multimap<std::string, Dependent> by_owner_;
};

// Empty if it may be.
std::string WhyNotPruned(const Surplus& surplus, const Ownership& ownership, const Versions& then) {
  const std::vector<Ownership::Dependent> dependents = ownership.AllOf(surplus.uid);
  if (GuardsStorage(surplus.key) ||
      std::ranges::any_of(dependents, &Ownership::Dependent::IsStorage)) {
    return "data may go with it";
  }
  for (const Ownership::Dependent& dependent : dependents) {
    if (then.contains(dependent.key)) return kube::DisplayName(dependent.key) + " would go with it";
  }
  return "";
}

void AddLiveDependents(const Versions& now, const Reader& read, const Ownership& ownership,
                       Plan* plan) {
  for (Step& step : plan->steps) {
    if (!step.revert || !now.contains(step.key)) continue;
    const auto object = read(step.key, now.at(step.key), {.metadata_only = true});
    if (!object.ok()) continue;
    const std::string uid = kube::TextAt(object->json, "metadata.uid");
    step.owns_storage = std::ranges::any_of(ownership.AllOf(uid), &Ownership::Dependent::IsStorage);
    for (const Ownership::Dependent& dependent : ownership.DirectlyOf(uid)) {
      const bool part = IsWorkload(step.key) && IsWorkload(dependent.key);
      if (!dependent.made_by_cluster && !part) step.live_dependents.push_back(dependent.key);
    }
  }
}

// Whether a Job or pod runs under the name of an older one, as a Helm hook does at each upgrade.
bool IsLaterRun(const kube::ObjectKey& key, const Comparison& states, const Reader& read) {
  if (!IsJob(key) && !IsPod(key)) return false;
  const auto then = read(key, states.then.at(key), {.metadata_only = true});
  const auto now = read(key, states.now.at(key), {});
  return then.ok() && now.ok() && !HasFinished(key, now->json) &&
         kube::At(then->json, "metadata.uid") != kube::At(now->json, "metadata.uid");
}

void AddAddedObjects(const Comparison& states, const Selection& selection, const Reader& read,
                     Plan* plan) {
  std::set<kube::ObjectKey> planned;
  for (const Step& step : plan->steps) planned.insert(step.key);
  for (const kube::ObjectKey& key : states.in_scope) {
    const Version& version = states.now.at(key);
    const bool added =
        !states.then.contains(key) || (!planned.contains(key) && IsLaterRun(key, states, read));
    if (!added || selection.Excludes(key) || !selection.Matches(key, version, read)) {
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
}

void PlanPruning(const Ownership& ownership, const Versions& then, Plan* plan) {
  for (Surplus& surplus : plan->surplus) {
    const std::string why = WhyNotPruned(surplus, ownership, then);
    if (why.empty()) continue;
    surplus.prune = false;
    surplus.detail = "added since, but never pruned, because " + why;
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
  return selection.revert &&
         (!selection.by_name || selection.replace || std::ranges::any_of(plan.steps, RevertsPods));
}

void AddSurplus(const Comparison& states, const Selection& selection, const Reader& read,
                Plan* plan) {
  if (!selection.by_name) AddAddedObjects(states, selection, read, plan);
  if (!plan->surplus.empty() || selection.replace) {
    const Ownership ownership(states.now, read);
    PlanPruning(ownership, states.then, plan);
    KeepSupersededRecords(plan);
    if (selection.replace) AddLiveDependents(states.now, read, ownership, plan);
  }
  AddStrayPods(states.now, selection, read, plan);
}

}  // namespace undelete
