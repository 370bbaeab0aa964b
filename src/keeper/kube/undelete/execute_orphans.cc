#include <fmt/format.h>

#include <algorithm>

#include "absl/strings/numbers.h"
#include "base/status.h"
#include "kube/metadata.h"
#include "undelete/execution.h"
#include "undelete/rules.h"
#include "undelete/workloads.h"

namespace undelete {
namespace {

// Whether its controller may keep what it adopts, although that differs from the template.
bool KeepsOtherVersions(const Step& step, const Json& workload) {
  if (step.key.Is("apps", "deployments")) return kube::At(workload, "spec.paused") == true;
  if (step.key.Is("apps", "statefulsets")) return true;
  if (step.key.Is("apps", "daemonsets")) {
    return kube::At(workload, "spec.updateStrategy.type") == "OnDelete";
  }
  return IsWorkload(step.key) && kube::At(ControllerOf(step.original), "kind") != "Deployment";
}

bool AdoptsAndKeeps(const Step& step, const Json& workload, const Json& orphan) {
  Json selector = kube::At(workload, "spec.selector");
  if (step.key.Is("", "replicationcontrollers")) selector = Json{{"matchLabels", selector}};
  if (!kube::Selects(selector, kube::At(orphan, "metadata.labels"))) return false;
  if (!step.key.Is("apps", "statefulsets")) return true;
  const std::string name = kube::TextAt(orphan, "metadata.name");
  const std::string prefix = step.key.name + "-";
  int32_t ordinal = 0;
  if (!name.starts_with(prefix) || !absl::SimpleAtoi(name.substr(prefix.size()), &ordinal)) {
    return false;
  }
  const int64_t place = ordinal - kube::NumberAt(workload, "spec.ordinals.start");
  // An ordered set waits for a pod to get ready before it replaces any.
  const bool blocks =
      !IsReadyPod(orphan) && kube::At(workload, "spec.podManagementPolicy") != "Parallel";
  return place >= 0 && place < kube::NumberAt(workload, "spec.replicas") &&
         (blocks || kube::At(workload, "spec.updateStrategy.type") == "OnDelete" ||
          place < PartitionOf(workload));
}

// `before` is the orphan's namesake among the restored objects, or nullptr.
bool RanBefore(const Step& workload, const Step* before, const Json& orphan) {
  if (workload.key.Is("apps", "deployments")) {
    return kube::NumberAt(orphan, "spec.replicas") == 0 ||
           (before != nullptr && kube::NumberAt(before->original, "spec.replicas") > 0);
  }
  const std::string version = VersionOfPod(orphan, workload.original);
  if (before != nullptr) return version == VersionOfPod(before->original, workload.original);
  // Between versions, each pod that it ran has a step of its own, unless pods are excluded.
  const bool has_all_pods =
      !workload.revert_caveat.empty() && std::ranges::any_of(workload.parts, IsPod);
  return !has_all_pods && workload.pod_versions.contains(version);
}

}  // namespace

absl::Status Execution::WarnOfAdoptedVersions(const Step& step, const Json& workload,
                                              const Json& replaced, StepState& state) {
  if (!has_admission_ || !KeepsOtherVersions(step, workload) ||
      IsFresh(NamespaceOf(step.key), step)) {
    return absl::OkStatus();
  }
  const bool paused = step.key.Is("apps", "deployments");
  const Target collection = paused ? Target{{"apps", "replicasets", step.key.ns, ""}, "apps/v1"}
                                   : Target{{"", "pods", step.key.ns, ""}, "v1"};
  const absl::StatusOr<std::vector<Json>> candidates = cluster_.List(collection);
  // Whoever may not list them can still restore their workload.
  if (IsDenial(candidates.status())) return absl::OkStatus();
  RETURN_IF_ERROR(candidates.status());
  for (const Json& one : *candidates) {
    kube::ObjectKey key = collection.key;
    key.name = kube::TextAt(one, "metadata.name");
    const std::string owner = kube::TextAt(ControllerOf(one), "uid");
    const bool orphaned = owner.empty() || owner == kube::TextAt(replaced, "metadata.uid");
    const auto before = index_.find(key);
    if (!orphaned || IsTerminating(one) || HasFinished(key, one) ||
        !AdoptsAndKeeps(step, workload, one) ||
        RanBefore(step, before == index_.end() ? nullptr : &plan_.steps[before->second], one)) {
      continue;
    }
    state.warnings.insert(fmt::format(
        "{} adopts {}, which runs another version than the restored state, and may never "
        "replace it: {}",
        kube::DisplayName(step.key), kube::DisplayName(key),
        paused ? "use `kubectl rollout resume`" : "delete that pod"));
  }
  return absl::OkStatus();
}

}  // namespace undelete
