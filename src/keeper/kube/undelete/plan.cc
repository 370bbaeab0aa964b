#include "undelete/plan.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <set>
#include <utility>

#include "base/status.h"
#include "kube/metadata.h"
#include "undelete/rules.h"
#include "undelete/workloads.h"

namespace undelete {
namespace {

// Owner chains longer than this are linked after creation instead of being ordered.
constexpr int kOwnerDepthMax = 50;
constexpr int kWavesPerRank = 1000;

constexpr const char* kMadeAgain = "made again by controllers";
constexpr const char* kFinished = "finished, and would run again";
constexpr const char* kExcluded = "excluded";

std::vector<std::string> OwnerUids(const Json& object) {
  std::vector<std::string> uids;
  for (const Json& owner : kube::ListAt(object, "metadata.ownerReferences")) {
    uids.push_back(kube::TextAt(owner, "uid"));
  }
  return uids;
}

// How many owners below a workload such an object can be; 0: it is never a part.
int PartDepth(const kube::ObjectKey& key) {
  if (IsPod(key)) return 2;
  return key.Is("apps", "replicasets") || key.Is("apps", "controllerrevisions") ? 1 : 0;
}

// Gives each step a wave after those of its owners.
class WaveAssigner {
 public:
  explicit WaveAssigner(std::vector<Step>& steps) {
    for (Step& step : steps) {
      if (!step.uid.empty()) by_uid_[step.uid] = &step;
    }
    for (Step& step : steps) Assign(step, 0);
  }

 private:
  void Assign(Step& step, int depth) {
    if (!visited_.insert(&step).second) return;
    step.wave = step.rank * kWavesPerRank;
    for (const std::string& uid : OwnerUids(step.object)) {
      const auto owner = by_uid_.find(uid);
      if (owner == by_uid_.end() || depth == kOwnerDepthMax) continue;
      Assign(*owner->second, depth + 1);
      const bool ranks_later = owner->second->wave / kWavesPerRank > step.rank;
      if (ranks_later && PrecedesOwner(step.key, step.object)) continue;
      step.wave = std::max(step.wave, owner->second->wave + 1);
    }
  }

  std::map<std::string, Step*> by_uid_;
  std::set<const Step*> visited_;
};

class Planner {
 public:
  Planner(const Versions& versions, const Selection& selection, const Reader& read)
      : versions_(versions), selection_(selection), read_(read) {}

  Plan Make() && {
    IndexObjects();
    for (const kube::ObjectKey& root : selection_.roots) {
      if (selection_.Matches(root, versions_.at(root), read_)) roots_.insert(root);
    }
    SelectWithDependents();
    // Owners before their parts.
    for (const int depth : {0, 1, 2}) {
      for (const kube::ObjectKey& key : selected_) {
        if (PartDepth(key) == depth) AddSelected(key);
      }
    }
    PlanWorkloads();
    AddVolumesAndPrerequisites();

    for (auto& [key, step] : steps_) Adjust(step);
    for (auto& [key, step] : steps_) {
      for (const std::string& uid : OwnerUids(step.object)) {
        if (const auto owner = by_uid_.find(uid); owner != by_uid_.end())
          plan_.owners.insert(*owner);
      }
      plan_.steps.push_back(std::move(step));
    }
    const WaveAssigner waves(plan_.steps);
    std::stable_sort(plan_.steps.begin(), plan_.steps.end(),
                     [](const Step& a, const Step& b) { return a.wave < b.wave; });
    return std::move(plan_);
  }

 private:
  // An object that cannot be read is reported if it turns out to be selected.
  void IndexObjects() {
    for (const auto& [key, version] : versions_) {
      for (const auto& parent : {NamespaceOf(key), CrdOf(key)}) {
        if (parent.has_value()) dependents_[*parent].push_back(key);
      }
      const auto object = read_(key, version, {.metadata_only = true});
      if (!object.ok()) {
        unreadable_.push_back(key);
        continue;
      }
      const std::string uid = kube::TextAt(object->json, "metadata.uid");
      if (!uid.empty()) by_uid_[uid] = key;
      if (key.IsNamespace() && key.name == "kube-system") plan_.cluster_uid = uid;
      for (const std::string& owner : OwnerUids(object->json)) owned_[owner].push_back(key);
      IndexUnownedDependent(key, object->json);
    }
    for (const auto& [uid, keys] : owned_) {
      const auto owner = by_uid_.find(uid);
      if (owner == by_uid_.end()) continue;
      std::vector<kube::ObjectKey>& dependents = dependents_[owner->second];
      dependents.insert(dependents.end(), keys.begin(), keys.end());
    }
  }

  // What goes with another object without naming it as its owner.
  void IndexUnownedDependent(const kube::ObjectKey& key, const Json& object) {
    if (key.Is("", "endpoints")) {
      dependents_[{.resource = "services", .ns = key.ns, .name = key.name}].push_back(key);
    }
    const std::string account = kube::AnnotationOf(object, kAccountUidAnnotation);
    if (key.Is("", "secrets") && !account.empty()) owned_[account].push_back(key);
    if (const kube::Release release = kube::ReleaseOf(key, object); !release.name.empty()) {
      releases_[release].push_back(key);
    }
  }

  // A record stands for its Helm release if it went with that. Helm also trims old records, and a
  // namespace takes them along without touching the release's objects elsewhere.
  std::vector<kube::ObjectKey> DependentsOf(const kube::ObjectKey& key) {
    std::vector<kube::ObjectKey> dependents = dependents_[key];
    const auto record = kube::ParseReleaseRecord(key);
    if (!record.has_value()) return dependents;
    const Version& version = versions_.at(key);
    const auto object = read_(key, version, {.metadata_only = true});
    const bool uninstalled = version.deletion_began != version.removed;
    if (uninstalled || (selection_.by_name && roots_.contains(key) && object.ok() &&
                        kube::ReleaseStatus(key, object->json) != "superseded")) {
      const std::vector<kube::ObjectKey>& members = releases_[record->release];
      dependents.insert(dependents.end(), members.begin(), members.end());
    }
    return dependents;
  }

  // A revert by name is about one object.
  bool RevertsOneObject() const { return selection_.revert && selection_.by_name; }

  void SelectWithDependents() {
    selected_ = roots_;
    std::vector<kube::ObjectKey> pending(roots_.begin(), roots_.end());
    while (!pending.empty()) {
      const kube::ObjectKey parent = std::move(pending.back());
      pending.pop_back();
      const int64_t began = versions_.at(parent).deletion_began;
      for (const kube::ObjectKey& key : DependentsOf(parent)) {
        if (RevertsOneObject() && !(IsWorkload(parent) && PartDepth(key) > 0)) continue;
        const int64_t own = versions_.at(key).deletion_began;
        const bool deleted_earlier = own != 0 && own < began;
        if (!deleted_earlier && selected_.insert(key).second) pending.push_back(key);
      }
    }
    if (RevertsOneObject()) return;
    WarnOfUnreadableNeighbours();
  }

  // The owners of an object that cannot be decrypted are unknown.
  void WarnOfUnreadableNeighbours() {
    std::set<std::string> namespaces;
    for (const kube::ObjectKey& key : selected_) namespaces.insert(key.ns);
    const auto count = std::count_if(unreadable_.begin(), unreadable_.end(), [&](const auto& key) {
      return !key.ns.empty() && namespaces.contains(key.ns) && !selected_.contains(key);
    });
    if (count == 0) return;
    plan_.left_out.warnings.push_back(fmt::format(
        "{} other object(s) in the same namespace cannot be read; any that were deleted with their "
        "owner are not restored",
        count));
  }

  std::optional<Step> Load(const kube::ObjectKey& key, Step::Role role) {
    auto object = read_(key, versions_.at(key), {.keep_unknown = true});
    if (!object.ok()) {
      plan_.left_out.items.push_back({.key = key,
                                      .action = Action::kFail,
                                      .detail = std::string(base::Message(object.status())),
                                      .error = object.status().code()});
      return std::nullopt;
    }
    const Version& version = versions_.at(key);
    const bool named = selection_.by_name && roots_.contains(key);
    // Its controller, or an election, has decided what it is now.
    const bool decided =
        !ControllerOf(object->json).is_null() || key.Is("coordination.k8s.io", "leases") ||
        !kube::AnnotationOf(object->json, "cert-manager.io/certificate-name").empty();
    Step step{.key = key,
              .role = role,
              .named = named,
              .revert = selection_.revert && roots_.contains(key) && (named || !decided),
              .protobuf = !object->known_kind || !object->unknown_fields.empty(),
              .uid = kube::TextAt(object->json, "metadata.uid"),
              .written = version.revision,
              .at = std::max({selection_.revision, version.deletion_began - 1, version.revision}),
              .original = std::move(object->json),
              .rank = RankOf(key)};
    step.has_dependents = owned_.contains(step.uid);
    step.object = step.original;
    PrepareForCreation(key, step.object);
    if (!kube::At(step.object, "status").empty()) step.status = step.object["status"];
    return step;
  }

  // The step of the object's controller; nullptr if that is not restored.
  Step* ControllerStep(const Step& step) {
    const auto owner = by_uid_.find(kube::TextAt(ControllerOf(step.original), "uid"));
    const auto found = owner == by_uid_.end() ? steps_.end() : steps_.find(owner->second);
    return found == steps_.end() ? nullptr : &found->second;
  }

  bool IsExcluded(const Step& step) const {
    if (selection_.Excludes(step.key)) return true;
    const auto owner = by_uid_.find(kube::TextAt(ControllerOf(step.original), "uid"));
    return (PartDepth(step.key) > 0 || IsJob(step.key)) && owner != by_uid_.end() &&
           (selection_.Excludes(owner->second) || excluded_.contains(owner->second));
  }

  // Empty if it is to be restored.
  std::string WhySkipped(const Step& step) const {
    const kube::ObjectKey& key = step.key;
    if (IsTerminating(step.original)) return "already being deleted before";
    if (HasFinished(key, step.original)) return kFinished;
    const Json& controller = ControllerOf(step.original);
    const bool has_controller = !controller.is_null();
    if (step.revert && step.named) return "";
    if (IsMadeByCluster(key, step.original) && (!step.named || has_controller)) return kMadeAgain;
    if (step.named) return "";

    if (key.Is("", "endpoints") && HasServiceWithSelector(key)) return kMadeAgain;
    if (key.Is("coordination.k8s.io", "leases") && key.ns.starts_with("kube-")) return kMadeAgain;
    // Controllers trim the history of owners that nobody deleted.
    const auto owner = by_uid_.find(kube::TextAt(controller, "uid"));
    const bool trimmed = has_controller && (key.Is("apps", "replicasets") || IsJob(key)) &&
                         (owner == by_uid_.end() || !(IsJob(key) ? selected_.contains(owner->second)
                                                                 : steps_.contains(owner->second)));
    return trimmed ? kMadeAgain : "";
  }

  bool HasServiceWithSelector(const kube::ObjectKey& endpoints) const {
    const auto service =
        versions_.find({.resource = "services", .ns = endpoints.ns, .name = endpoints.name});
    if (service == versions_.end()) return false;
    const auto object = read_(service->first, service->second, {});
    return object.ok() && !kube::At(object->json, "spec.selector").empty();
  }

  void Skip(const Step& step, std::string why) {
    if (step.role == Step::Role::kPart) return;
    plan_.left_out.items.push_back(
        {.key = step.key, .action = Action::kSkip, .detail = std::move(why)});
  }

  void AddSelected(const kube::ObjectKey& key) {
    // What is excluded need not be readable.
    if (selection_.Excludes(key) && !IsPod(key)) return Skip({.key = key}, kExcluded);
    const bool incidental = RevertsOneObject() && !roots_.contains(key);
    std::optional<Step> step = Load(key, incidental ? Step::Role::kPart : Step::Role::kSelected);
    if (!step.has_value()) return;
    Step* owner = PartDepth(key) > 0 && !step->named ? ControllerStep(*step) : nullptr;
    if (owner != nullptr && IsPod(key) && (IsWorkload(owner->key) || IsJob(owner->key))) {
      pods_[owner->key].push_back(*std::move(step));
    } else if (IsExcluded(*step)) {
      excluded_.insert(key);
      Skip(*step, kExcluded);
    } else if (owner != nullptr && IsWorkload(owner->key) && !IsTerminating(step->original)) {
      AddPart(*std::move(step), *owner);
    } else if (std::string why = WhySkipped(*step); !why.empty()) {
      Skip(*step, std::move(why));
    } else {
      steps_.emplace(key, *std::move(step));
    }
  }

  void AddPart(Step part, Step& owner) {
    // A ReplicaSet without pods is only history for `kubectl rollout undo`, and harmless.
    const bool history = part.key.Is("apps", "replicasets") &&
                         kube::At(part.original, "spec.replicas") == 0 && !selection_.revert;
    if (!history) {
      part.workloads = owner.workloads;
      part.workloads.push_back(owner.key);
    }
    owner.parts.push_back(part.key);
    const kube::ObjectKey key = part.key;
    steps_.emplace(key, std::move(part));
  }

  // Whether the pod was one of the workload's when the deletion of that began.
  bool WasRunning(const Step& pod, const Step& workload) const {
    if (HasFinished(pod.key, pod.original)) return false;
    std::vector<kube::ObjectKey> causes = workload.workloads;
    causes.insert(causes.end(), {workload.key, NamespaceOf(pod.key).value_or(workload.key)});
    int64_t began = INT64_MAX;
    for (const kube::ObjectKey& key : causes) {
      const auto cause = versions_.find(key);
      if (cause == versions_.end() || cause->second.deletion_began == 0) continue;
      began = std::min(began, cause->second.deletion_began);
    }
    // Only a ReplicaSet replaces a pod that is still terminating.
    const Version& version = versions_.at(pod.key);
    const bool keeps_place = !kube::LabelOf(pod.original, "controller-revision-hash").empty();
    const int64_t ended = keeps_place ? version.removed : version.deletion_began;
    return (ended == 0 || ended >= began) && (keeps_place || !IsTerminating(pod.original));
  }

  Family FamilyOf(const Step& workload) {
    Family family;
    for (const kube::ObjectKey& part : workload.parts) {
      family.revisions.push_back(&steps_.at(part).original);
    }
    for (const Step& pod : pods_[workload.key]) {
      if (IsJob(workload.key) || WasRunning(pod, workload)) family.pods.push_back(&pod.original);
    }
    return family;
  }

  // The namespaces in which controllers would compete for a quota, so that other pods might win.
  std::set<std::string> CrowdedNamespaces(const std::map<kube::ObjectKey, Family>& families) {
    std::set<std::string> lacking, crowded;
    for (const auto& [key, family] : families) {
      const bool runs_pods = !IsJob(key) && !key.Is("apps", "deployments");
      if (runs_pods && LacksPods(steps_.at(key), family)) lacking.insert(key.ns);
    }
    for (auto& [key, step] : steps_) {
      if (!IsQuota(key)) continue;
      if (IsExceeded(step.original)) step.rank = kLastRank;
      if (step.rank == kLastRank || lacking.contains(key.ns)) crowded.insert(key.ns);
    }
    return crowded;
  }

  void PlanWorkloads() {
    std::map<kube::ObjectKey, Family> families;
    for (const auto& [key, step] : steps_) {
      if (IsWorkload(key) || IsJob(key)) families[key] = FamilyOf(step);
    }
    const std::set<std::string> crowded = CrowdedNamespaces(families);
    for (const auto& [key, family] : families) {
      Step& step = steps_.at(key);
      bool with_pods = false;
      if (IsJob(key)) {
        PlanJob(JobProgress(step.original, family.pods), &step);
      } else if (key.Is("apps", "deployments")) {
        PlanDeployment(family.revisions, &step);
      } else {
        with_pods = (crowded.contains(key.ns) || RunsOtherVersions(step, family)) &&
                    !selection_.Excludes({.resource = "pods"});
        PlanWorkload(family, with_pods, &step);
        // Its pods may need any of the other objects to get ready.
        if (step.awaits_pods) step.rank = kLastRank;
      }
      AddPods(step, with_pods);
      WarnOfExcludedRevisions(step);
      if (IsJob(key) && !step.revert && HasAllCompletions(step.original, step.status)) {
        Skip(step, kFinished);
        steps_.erase(key);
      }
    }
    for (auto& [key, step] : steps_) {
      if (PartDepth(key) != 1 || !step.parts.empty()) continue;
      const Step* workload = step.named ? nullptr : ControllerStep(step);
      step.dispensable = workload != nullptr && IsWorkload(workload->key) &&
                         (step.workloads.empty() || RunsItsTemplate(*workload));
    }
  }

  void WarnOfExcludedRevisions(Step& workload) {
    const auto is_excluded = [&](const kube::ObjectKey& key) {
      return PartDepth(key) == 1 && selection_.Excludes(key);
    };
    if (std::ranges::none_of(dependents_[workload.key], is_excluded)) return;
    // It may name one of them.
    if (workload.key.Is("apps", "statefulsets")) workload.status = nullptr;
    workload.caveats.push_back(fmt::format(
        "{} is restored without its excluded revisions: it makes pods from its newest template "
        "only, and none while it is paused",
        kube::DisplayName(workload.key)));
  }

  void AddPods(Step& workload, bool wanted) {
    for (Step& pod : pods_[workload.key]) {
      if (selection_.Excludes(pod.key)) {
        Skip(pod, kExcluded);
      } else if (wanted && WasRunning(pod, workload)) {
        AddPart(std::move(pod), workload);
      } else {
        if (IsJob(workload.key) || workload.key.Is("apps", "statefulsets")) {
          if (!HasFinished(pod.key, pod.original)) workload.former_pods.push_back(pod.key);
        }
        Skip(pod, HasFinished(pod.key, pod.original) ? kFinished : kMadeAgain);
      }
    }
  }

  void AddVolumesAndPrerequisites() {
    std::map<kube::ObjectKey, Step::Role> needed;
    for (const auto& [key, step] : steps_) {
      for (const auto& parent : {NamespaceOf(key), CrdOf(key)}) {
        if (parent.has_value()) needed.emplace(*parent, Step::Role::kPrerequisite);
      }
      if (!IsClaim(key)) continue;
      const std::string volume = kube::TextAt(step.object, "spec.volumeName");
      needed.emplace(kube::ObjectKey{.resource = "persistentvolumes", .name = volume},
                     Step::Role::kVolume);
    }
    for (const auto& [key, role] : needed) {
      if (selected_.contains(key) || !versions_.contains(key) || selection_.Excludes(key)) continue;
      if (std::optional<Step> step = Load(key, role)) steps_.emplace(key, *std::move(step));
    }
  }

  // What depends on the other steps.
  void Adjust(Step& step) {
    if (step.key.Is("batch", "cronjobs")) KeepActiveJobs(step);
    if (IsClaim(step.key)) WarnOfExcludedVolume(step);
    if (kube::At(step.object, "type") == "kubernetes.io/service-account-token") RenewToken(step);
    if (const auto crd = CrdOf(step.key); crd.has_value() && steps_.contains(*crd)) {
      UseServedVersion(steps_.at(*crd).original, step.object);
    }
  }

  void WarnOfExcludedVolume(Step& claim) const {
    const kube::ObjectKey volume{.resource = "persistentvolumes",
                                 .name = kube::TextAt(claim.object, "spec.volumeName")};
    if (volume.name.empty() || !selection_.Excludes(volume)) return;
    claim.caveats.push_back(
        fmt::format("{} stays Pending while {}, which is excluded, is missing or reserved for the "
                    "deleted claim: a run without that --exclude binds them",
                    kube::DisplayName(claim.key), kube::DisplayName(volume)));
  }

  // The controller applies the concurrency policy only to the Jobs that the status lists.
  void KeepActiveJobs(Step& cron_job) const {
    for (const Json& job : kube::ListAt(cron_job.original, "status.active")) {
      if (steps_.contains({"batch", "jobs", cron_job.key.ns, kube::TextAt(job, "name")})) {
        cron_job.status["active"].push_back(job);
      }
    }
  }

  void RenewToken(Step& secret) const {
    const std::string uid = kube::AnnotationOf(secret.object, kAccountUidAnnotation);
    const auto owner = by_uid_.find(uid);
    if (uid.empty() || (owner != by_uid_.end() && !selected_.contains(owner->second))) return;
    DropToken(secret.object);
    secret.caveats.push_back(NewTokenWarning(secret.key));
  }

  // Without a conversion webhook, all versions of a custom resource have the same fields.
  static void UseServedVersion(const Json& crd, Json& object) {
    if (kube::At(crd, "spec.conversion.strategy") == "Webhook") return;
    std::string served;
    for (const Json& version : kube::ListAt(crd, "spec.versions")) {
      if (kube::At(version, "served") != true) continue;
      served = kube::TextAt(crd, "spec.group") + "/" + kube::TextAt(version, "name");
      if (served == kube::TextAt(object, "apiVersion")) return;
    }
    if (!served.empty()) object["apiVersion"] = served;
  }

  const Versions& versions_;
  const Selection& selection_;
  const Reader& read_;
  std::map<std::string, kube::ObjectKey> by_uid_;
  std::map<std::string, std::vector<kube::ObjectKey>> owned_;  // by the owner's UID
  std::map<kube::ObjectKey, std::vector<kube::ObjectKey>> dependents_;
  std::map<kube::Release, std::vector<kube::ObjectKey>> releases_;
  std::vector<kube::ObjectKey> unreadable_;
  std::set<kube::ObjectKey> roots_;
  std::set<kube::ObjectKey> selected_;
  std::set<kube::ObjectKey> excluded_;  // with their owners
  std::map<kube::ObjectKey, Step> steps_;
  std::map<kube::ObjectKey, std::vector<Step>> pods_;  // by their controller, until it is planned
  Plan plan_;
};

}  // namespace

bool Selection::Matches(const kube::ObjectKey& key, const Version& version,
                        const Reader& read) const {
  if (selector.empty() && release.name.empty()) return true;
  const auto object = read(key, version, {.metadata_only = true});
  if (!object.ok()) return release.name.empty() || key.ns == release.ns;
  return selector.Matches(object->json) &&
         (release.name.empty() || kube::ReleaseOf(key, object->json) == release);
}

bool Selection::Excludes(const kube::ObjectKey& key) const {
  return std::ranges::any_of(excluded, [&](const kube::ObjectKey& pattern) {
    const auto fits = [&](const std::optional<kube::ObjectKey>& one) {
      return one.has_value() && one->Is(pattern.group, pattern.resource) &&
             (pattern.name.empty() || pattern.name == one->name);
    };
    return fits(key) || (!pattern.name.empty() && (fits(NamespaceOf(key)) || fits(CrdOf(key))));
  });
}

const char* ActionName(Action action) {
  constexpr const char* kNames[] = {"create", "rebind",  "revert", "keep",   "skip",
                                    "fail",   "replace", "prune",  "retain", "release"};
  return kNames[static_cast<size_t>(action)];
}

kube::ObjectKey ClaimOfVolume(const Json& volume) {
  return {.resource = "persistentvolumeclaims",
          .ns = kube::TextAt(volume, "spec.claimRef.namespace"),
          .name = kube::TextAt(volume, "spec.claimRef.name")};
}

bool IsRetained(const Json& volume) {
  const std::string policy = kube::TextAt(volume, "spec.persistentVolumeReclaimPolicy");
  return policy.empty() || policy == "Retain";
}

Plan MakePlan(const Versions& versions, const Selection& selection, const Reader& read) {
  return Planner(versions, selection, read).Make();
}

Report Preview(const Plan& plan) {
  Report report = plan.left_out;
  for (const Step& step : plan.steps) {
    const kube::ObjectKey claim = ClaimOfVolume(step.object);
    if (IsVolume(step.key) && !step.named && !claim.name.empty() && !IsRetained(step.object) &&
        !step.retained) {
      report.warnings.push_back(fmt::format(
          "{} has the reclaim policy {}: if it was deleted with {}, its data is not in etcd and "
          "cannot be brought back",
          kube::DisplayName(step.key),
          kube::TextAt(step.object, "spec.persistentVolumeReclaimPolicy"),
          kube::DisplayName(claim)));
    } else if (step.role == Step::Role::kVolume) {
      report.items.push_back(
          {.key = step.key, .action = Action::kRebind, .detail = "to " + kube::DisplayName(claim)});
    } else if (step.role == Step::Role::kSelected) {
      report.items.push_back(
          {.key = step.key, .action = step.revert ? Action::kRevert : Action::kCreate});
      if (!step.revert) {
        report.warnings.insert(report.warnings.end(), step.caveats.begin(), step.caveats.end());
      }
    }
  }
  for (const Surplus& surplus : plan.surplus) report.items.push_back(ItemOf(surplus));
  return report;
}

Item FinishedItem(const Step& step) {
  return {
      .key = step.key,
      .action = Action::kSkip,
      .detail = fmt::format("finished later (revision {}), and would run again", step.finished)};
}

Item ItemOf(const Surplus& surplus) {
  return {.key = surplus.key,
          .action = surplus.prune ? Action::kPrune : Action::kSkip,
          .detail = surplus.detail,
          .notable = true};
}

}  // namespace undelete
