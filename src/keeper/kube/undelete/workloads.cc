#include "undelete/workloads.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cmath>
#include <cstdlib>
#include <map>
#include <set>

#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "kube/metadata.h"
#include "text/format.h"
#include "undelete/rules.h"

namespace undelete {
namespace {

constexpr const char* kRevisionLabel = "controller-revision-hash";

bool IsStatefulSet(const Step& step) { return step.key.Is("apps", "statefulsets"); }
bool IsDaemonSet(const Step& step) { return step.key.Is("apps", "daemonsets"); }

// Without the containers that admission has added.
std::string ImagesIn(const Json& pod_spec, const Json& workload) {
  std::vector<std::string> images;
  for (const char* list : {"containers", "initContainers"}) {
    for (const Json& own : kube::ListAt(kube::At(workload, "spec.template.spec"), list)) {
      for (const Json& container : kube::ListAt(pod_spec, list)) {
        if (kube::At(container, "name") == kube::At(own, "name")) {
          images.push_back(kube::TextAt(container, "image"));
        }
      }
    }
  }
  return fmt::format("{}", fmt::join(images, "+"));
}

std::string TemplateImages(const Json& workload) {
  return ImagesIn(kube::At(workload, "spec.template.spec"), workload);
}

// Without the label by which a Deployment tells its ReplicaSets apart.
Json PodTemplateOf(const Json& workload) {
  Json pod = kube::At(workload, "spec.template");
  EraseNames(pod, {"metadata", "labels"}, {"pod-template-hash"});
  return pod;
}

// The version that the controller would give a new pod, as far as it had worked that out.
std::string NewestVersion(const Step& workload, const Family& family) {
  if (IsStatefulSet(workload)) return kube::TextAt(workload.original, "status.updateRevision");
  if (!IsDaemonSet(workload)) return TemplateImages(workload.original);
  const auto newest = std::ranges::max_element(
      family.revisions, {}, [](const Json* one) { return kube::NumberAt(*one, "revision"); });
  return newest == family.revisions.end() ? "" : kube::LabelOf(**newest, kRevisionLabel);
}

std::string BetweenVersions(const Step& workload, const std::map<std::string, int64_t>& pods) {
  std::vector<std::string> counts;
  for (const auto& [images, count] : pods) counts.push_back(fmt::format("{} of {}", count, images));
  return fmt::format(
      "{} was between versions (pods: {}). A revert restores its settings, and its controller then "
      "decides which pods run: check them",
      kube::DisplayName(workload.key), fmt::join(counts, ", "));
}

bool HasRolledBelowPartition(const Json& backup, const Json& live) {
  if (PartitionOf(backup) == 0) return false;
  const std::string then = kube::TextAt(backup, "status.currentRevision");
  const std::string now = kube::TextAt(live, "status.currentRevision");
  if (!then.empty() && !now.empty() && now != then &&
      now != kube::TextAt(backup, "status.updateRevision")) {
    return true;
  }
  return PartitionOf(live) < PartitionOf(backup) &&
         (PodTemplateOf(live) != PodTemplateOf(backup) ||
          kube::NumberAt(live, "status.updatedReplicas") < kube::NumberAt(live, "status.replicas"));
}

// The controller makes these from the revision that its status names, which is written too late.
bool LacksPodBelowPartition(const Step& set, const Family& family) {
  const int64_t held =
      std::min(PartitionOf(set.original), kube::NumberAt(set.original, "spec.replicas"));
  std::set<std::string> names;
  for (const Json* pod : family.pods) names.insert(kube::TextAt(*pod, "metadata.name"));
  const int64_t start = kube::NumberAt(set.original, "spec.ordinals.start");
  for (int64_t i = 0; i < held; ++i) {
    if (!names.contains(fmt::format("{}-{}", set.key.name, start + i))) return true;
  }
  return false;
}

// Intervals by their first index. "1,3-5" is how a Job's status lists them.
using Indexes = std::map<int64_t, int64_t>;

void AddIndexes(const std::string& text, Indexes* indexes) {
  for (const absl::string_view interval : absl::StrSplit(text, ',', absl::SkipEmpty())) {
    const size_t dash = interval.find('-');
    int32_t first = 0, last = 0;
    if (absl::SimpleAtoi(interval.substr(0, dash), &first) &&
        absl::SimpleAtoi(interval.substr(dash + 1), &last) && first <= last) {
      (*indexes)[first] = std::max<int64_t>((*indexes)[first], last);
    }
  }
}

std::pair<std::string, int64_t> TextAndCount(const Indexes& indexes) {
  std::vector<std::string> intervals;
  int64_t count = 0;
  for (auto at = indexes.begin(); at != indexes.end();) {
    const int64_t first = at->first;
    int64_t last = at->second;
    for (++at; at != indexes.end() && at->first <= last + 1; ++at)
      last = std::max(last, at->second);
    intervals.push_back(first == last ? std::to_string(first) : fmt::format("{}-{}", first, last));
    count += last - first + 1;
  }
  return {fmt::format("{}", fmt::join(intervals, ",")), count};
}

// Of a Kubernetes quantity such as 500m or 2Gi.
double AmountOf(const Json& quantity) {
  const std::string text = quantity.is_string() ? quantity.get<std::string>() : "";
  char* end = nullptr;
  const double number = std::strtod(text.c_str(), &end);
  const std::string_view unit = end;
  const size_t step =
      unit.empty() ? 3 : std::string_view("num kMGTPE").find(unit[0] == 'K' ? 'k' : unit[0]);
  return number * std::pow(unit.ends_with('i') ? 1024.0 : 1000.0, static_cast<double>(step) - 3);
}

}  // namespace

int64_t PartitionOf(const Json& set) {
  return kube::NumberAt(set, "spec.updateStrategy.rollingUpdate.partition");
}

bool IsWorkload(const kube::ObjectKey& key) {
  return key.Is("apps", "deployments") || key.Is("apps", "replicasets") ||
         key.Is("apps", "statefulsets") || key.Is("apps", "daemonsets") ||
         key.Is("", "replicationcontrollers");
}

bool IsReadyPod(const Json& pod) { return HasCondition(pod, "Ready"); }

std::string VersionOfPod(const Json& pod, const Json& workload) {
  const std::string revision = kube::LabelOf(pod, kRevisionLabel);
  return revision.empty() ? ImagesIn(kube::At(pod, "spec"), workload) : revision;
}

bool RunsOtherVersions(const Step& workload, const Family& family) {
  const Json& object = workload.original;
  const bool has_revisions = IsStatefulSet(workload) || IsDaemonSet(workload);
  const std::string newest = NewestVersion(workload, family);
  // Admission may rewrite images, so others than the template's count only after an edit.
  const int64_t generation = kube::NumberAt(object, "metadata.generation");
  const bool template_edited =
      generation > 1 &&
      (has_revisions ? generation != kube::NumberAt(object, "status.observedGeneration")
                     : kube::At(ControllerOf(object), "kind") != "Deployment");
  return std::ranges::any_of(family.pods, [&](const Json* pod) {
    const bool edited = template_edited || kube::NumberAt(*pod, "metadata.generation") > 1;
    return (has_revisions && kube::LabelOf(*pod, kRevisionLabel) != newest) ||
           (edited && ImagesIn(kube::At(*pod, "spec"), object) != TemplateImages(object));
  });
}

bool LacksPods(const Step& workload, const Family& family) {
  return std::ssize(family.pods) <
         kube::NumberAt(workload.original,
                        IsDaemonSet(workload) ? "status.desiredNumberScheduled" : "spec.replicas");
}

void PlanWorkload(const Family& family, bool with_pods, Step* workload) {
  const Json& object = workload->original;
  const std::string name = kube::DisplayName(workload->key);
  const std::string newest = NewestVersion(*workload, family);
  std::map<std::string, int64_t> running;
  workload->pod_versions = {newest};
  for (const Json* pod : family.pods) {
    workload->pod_versions.insert(VersionOfPod(*pod, object));
    ++running[ImagesIn(kube::At(*pod, "spec"), object)];
  }

  const bool mixed = RunsOtherVersions(*workload, family);
  if (mixed && !with_pods) {
    workload->caveats.push_back(
        fmt::format("{} ran pods of another version than its template, and they are excluded: all "
                    "its pods will run {}",
                    name, TemplateImages(object)));
  }
  const bool rolls = kube::At(object, "spec.updateStrategy.type") == "RollingUpdate";
  if (mixed) workload->revert_caveat = BetweenVersions(*workload, running);
  // Its controller replaces all old pods at once that are not available.
  workload->awaits_pods = mixed && with_pods && rolls && IsDaemonSet(*workload);

  const std::string current = kube::TextAt(object, "status.currentRevision");
  if (!IsStatefulSet(*workload) || current.empty() || (current == newest && !mixed)) return;
  workload->status = {{"currentRevision", current}};
  if (rolls && with_pods && LacksPodBelowPartition(*workload, family)) {
    workload->caveats.push_back(fmt::format(
        "{} lacked a pod below its partition, which may start with the new version", name));
  }
}

void PlanDeployment(const std::vector<const Json*>& replica_sets, Step* deployment) {
  std::map<std::string, int64_t> running;
  bool outdated = false;
  for (const Json* set : replica_sets) {
    const int64_t replicas = kube::NumberAt(*set, "spec.replicas");
    if (replicas == 0) continue;
    running[TemplateImages(*set)] += replicas;
    outdated = outdated || PodTemplateOf(*set) != PodTemplateOf(deployment->original);
  }
  if (outdated) deployment->revert_caveat = BetweenVersions(*deployment, running);
}

bool RunsItsTemplate(const Step& workload) {
  return kube::At(workload.object, "spec.paused") != true && workload.revert_caveat.empty() &&
         workload.status.is_null() && std::ranges::none_of(workload.parts, IsPod);
}

bool MustRollBack(const Step& workload, const Json& live) {
  const Json& backup = workload.original;
  if (!workload.revert_caveat.empty()) return false;
  if (IsStatefulSet(workload)) return HasRolledBelowPartition(backup, live);
  if (!workload.key.Is("apps", "deployments") || kube::At(backup, "spec.paused") != true)
    return false;
  const char* rollouts = "deployment.kubernetes.io/revision";
  const bool rolled = kube::At(live, "metadata.uid") != workload.uid ||
                      kube::AnnotationOf(live, rollouts) != kube::AnnotationOf(backup, rollouts);
  return rolled &&
         (kube::At(live, "spec.paused") != true || PodTemplateOf(live) != PodTemplateOf(backup));
}

Json JobProgress(const Json& job, const std::vector<const Json*>& pods) {
  const Json& uncounted = kube::ListAt(job, "status.uncountedTerminatedPods.succeeded");
  int64_t succeeded = kube::NumberAt(job, "status.succeeded") + std::ssize(uncounted);
  Indexes indexes;
  AddIndexes(kube::TextAt(job, "status.completedIndexes"), &indexes);
  for (const Json* pod : pods) {
    if (kube::At(*pod, "status.phase") != "Succeeded" || IsTerminating(*pod)) continue;
    AddIndexes(kube::AnnotationOf(*pod, "batch.kubernetes.io/job-completion-index"), &indexes);
    // The controller removes its finalizer between listing a pod as uncounted and counting it.
    const Json& finalizers = kube::ListAt(*pod, "metadata.finalizers");
    const Json tracking = "batch.kubernetes.io/job-tracking";
    if (std::count(finalizers.begin(), finalizers.end(), tracking) > 0 &&
        std::count(uncounted.begin(), uncounted.end(), kube::At(*pod, "metadata.uid")) == 0) {
      ++succeeded;
    }
  }

  Json progress;
  if (kube::At(job, "spec.completionMode") == "Indexed") {
    const auto [text, count] = TextAndCount(indexes);
    succeeded = count;
    if (count > 0) progress["completedIndexes"] = text;
  }
  if (succeeded > 0) progress["succeeded"] = succeeded;
  if (const int64_t failed = kube::NumberAt(job, "status.failed")) progress["failed"] = failed;
  if (const std::string failed = kube::TextAt(job, "status.failedIndexes"); !failed.empty()) {
    progress["failedIndexes"] = failed;
  }
  return progress;
}

bool HasAllCompletions(const Json& job, const Json& progress) {
  const int64_t completions = kube::NumberAt(job, "spec.completions");
  return completions > 0 && kube::NumberAt(progress, "succeeded") >= completions;
}

void PlanJob(const Json& progress, Step* job) {
  // Without a number of completions, one success would end the Job before its other pods start. The
  // status of a Job with a controller of its own is that controller's business.
  const std::string manager = kube::TextAt(job->original, "spec.managedBy");
  const bool resumes = !kube::At(job->original, "spec.completions").is_null() &&
                       (manager.empty() || manager == "kubernetes.io/job-controller");
  job->status = resumes ? progress : Json();
  const int64_t done = kube::NumberAt(job->status, "succeeded");
  job->caveats = {fmt::format(
      "{} had not finished: {}", kube::DisplayName(job->key),
      done <= 0 ? "it runs from the start"
                : fmt::format("it keeps its {}, and the pods that were running start again",
                              text::Counted(static_cast<uint64_t>(done), "completion")))};
}

bool IsExceeded(const Json& quota) {
  const Json& used = kube::At(quota, "status.used");
  for (const auto& limit : kube::At(quota, "spec.hard").items()) {
    const auto amount = used.find(limit.key());
    if (amount != used.end() && AmountOf(*amount) > AmountOf(limit.value()) * (1 + 1e-12)) {
      return true;
    }
  }
  return false;
}

}  // namespace undelete
