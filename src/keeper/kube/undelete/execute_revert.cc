#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/status.h"
#include "kube/diff.h"
#include "kube/metadata.h"
#include "kube/secrets.h"
#include "undelete/execution.h"
#include "undelete/follow_up.h"
#include "undelete/revert.h"
#include "undelete/rules.h"
#include "undelete/workloads.h"

namespace undelete {
namespace {

struct Difference {
  std::string summary;  // empty: there is none
  std::string diff;
};

Difference DifferenceOf(Json before, Json after) {
  after["apiVersion"] = kube::At(before, "apiVersion");
  kube::HideSecrets(before, after);
  std::vector<kube::FieldChange> changes = kube::Compare(before, after);
  std::erase_if(changes, [](const kube::FieldChange& change) {
    return change.InStatus() || change.before.value_or("null") == change.after.value_or("null");
  });
  if (changes.empty()) return {};
  return {kube::Summary(changes), kube::UnifiedDiff(before, after)};
}

// The object as the API server would show it: without the bytes of unknown fields.
absl::StatusOr<Json> Shown(const Step& step, const Json& object) {
  if (!step.protobuf) return object;
  ASSIGN_OR_RETURN(const std::string encoded, kube::EncodeProtobuf(object));
  ASSIGN_OR_RETURN(kube::Object shown, kube::Decode(encoded));
  return std::move(shown.json);
}

// Pods that the new object cannot adopt would run for ever.
bool TakesPodsAlong(const Step& step, const Json& live) {
  return IsJob(step.key) || (IsWorkload(step.key) && kube::At(live, "spec.selector") !=
                                                         kube::At(step.object, "spec.selector"));
}

// No update can do that, and the API server may hang up on one instead of refusing it.
bool ChangesHeadlessness(const Step& step, const Json& live) {
  return step.key.Is("", "services") && IsHeadless(live) != IsHeadless(step.object) &&
         kube::At(live, "spec.type") != "ExternalName" &&
         kube::At(step.object, "spec.type") != "ExternalName";
}

// Takes away what holds a rollout back, and returns the warning that says so.
std::string LetRollBack(const kube::ObjectKey& key, Json& workload) {
  if (key.Is("apps", "deployments")) {
    kube::EraseAt(workload, "spec.paused");
    return fmt::format(
        "{} is not paused again, or the undone version would keep running: use `kubectl rollout "
        "pause` once it has rolled back",
        kube::DisplayName(key));
  }
  kube::MemberAt(workload, {"spec", "updateStrategy", "rollingUpdate", "partition"}) = 0;
  return fmt::format(
      "{} is left without its partition, or the undone version would keep running below it: set "
      "it again once all pods have rolled back",
      kube::DisplayName(key));
}

// What else happens when `live` is deleted.
std::vector<std::string> EffectsOfReplacing(const Step& step, const Json& live, bool orphan) {
  const std::string name = kube::DisplayName(step.key);
  std::vector<std::string> effects;
  for (const Json& finalizer : kube::ListAt(live, "metadata.finalizers")) {
    if (!finalizer.is_string()) continue;
    effects.push_back(
        fmt::format("{} has the finalizer {}: when it is replaced, its controller may delete what "
                    "it stands for",
                    name, finalizer.get<std::string>()));
  }
  for (const kube::ObjectKey& key : step.live_dependents) {
    effects.push_back(fmt::format(
        "{} {} when {} is replaced", kube::DisplayName(key),
        orphan ? "is left without an owner, unless a controller adopts it," : "is deleted too",
        name));
  }
  return effects;
}

}  // namespace

absl::StatusOr<bool> Execution::Revert(const Step& step, const Json& live, const Json& object,
                                       StepState& state) {
  const std::string name = kube::DisplayName(step.key);
  Json reverted = RevertedObject(step.key, step.original, live);
  reverted["apiVersion"] = step.object["apiVersion"];
  Json unmanaged = live;
  kube::EraseAt(unmanaged, "metadata.managedFields");
  const Difference kept =
      DifferenceOf(RevertedObject(step.key, step.original, unmanaged), reverted);
  if (!kept.summary.empty()) {
    state.warnings.insert(fmt::format(
        "{} keeps what an autoscaler or a controller has set since: {}", name, kept.summary));
  }

  const std::string rollback = MustRollBack(step, live) ? LetRollBack(step.key, reverted) : "";
  if (!rollback.empty()) state.warnings.insert(rollback);
  if (std::string warning = ScalingWarning(step.key, live, reverted); !warning.empty()) {
    state.warnings.insert(std::move(warning));
  }

  ASSIGN_OR_RETURN(const Json shown, Shown(step, reverted));
  const Difference difference = DifferenceOf(live, shown);
  if (difference.summary.empty()) {
    if (options_.dry_run) return true;
    return FollowUp(step, live, state);
  }
  state.item = {.key = step.key,
                .action = Action::kRevert,
                .detail = difference.summary,
                .diff = difference.diff};
  if (!step.revert_caveat.empty() && kube::At(live, "spec") != kube::At(shown, "spec")) {
    state.warnings.insert(step.revert_caveat);
  }
  if (options_.dry_run && !has_admission_) return true;
  if (has_admission_ && ChangesHeadlessness(step, live)) {
    return Replace(step, live, absl::FailedPreconditionError("its cluster IP cannot be changed"),
                   object, state);
  }

  const auto update = [&] {
    return cluster_.Update(Target::Of(step), reverted,
                           {.protobuf = step.protobuf, .dry_run = options_.dry_run});
  };
  ASSIGN_OR_RETURN(Response response, update());
  // It gave up its addresses when it became an ExternalName.
  while (step.key.Is("", "services") && kube::At(live, "spec.type") == "ExternalName") {
    const std::string taken = DropTakenAddresses(response, reverted);
    if (taken.empty()) break;
    state.warnings.insert(
        fmt::format("{}: its {} is not available any more, so it gets another", name, taken));
    ASSIGN_OR_RETURN(response, update());
  }
  if (IsStale(response)) return false;
  if (MayNotCheck(response)) return true;
  if (response.status == 422 && has_admission_) {
    state.warnings.erase(rollback);
    return Replace(step, live, Refusal(response, reverted), object, state);
  }
  if (!response.ok()) return Refusal(response, reverted);
  if (options_.dry_run) return true;
  return FollowUp(step, std::move(response.body), state);
}

// The update was invalid. If the creation would be valid, a field is immutable.
absl::StatusOr<bool> Execution::Replace(const Step& step, const Json& live,
                                        const absl::Status& refusal, const Json& object,
                                        StepState& state) {
  if (step.finished != 0) {
    state.item = FinishedItem(step);
    return true;
  }
  Json probe = object;
  // The live Service has them.
  if (step.key.Is("", "services") && !IsHeadless(probe)) {
    EraseNames(probe, {"spec"}, {"clusterIP", "clusterIPs"});
  }
  ASSIGN_OR_RETURN(
      const Response creation,
      cluster_.Create(Target::Of(step), probe, {.protobuf = step.protobuf, .dry_run = true}));
  if (!creation.ok() && creation.status != 409 && !MayNotCheck(creation)) {
    if (creation.status == 422) return refusal;
    return base::MakeStatus(refusal.code(), "{}; and a replacement would be {}",
                            base::Message(refusal), base::Message(Refusal(creation, probe)));
  }

  const bool orphan = !TakesPodsAlong(step, live);
  const bool owns_claims =
      step.owns_storage ||
      kube::At(live, "spec.persistentVolumeClaimRetentionPolicy.whenDeleted") == "Delete";
  if (GuardsStorage(step.key) || (owns_claims && !orphan)) {
    return base::Annotate(refusal, "immutable, and never replaced because data may go with it");
  }
  if (!options_.replace) {
    return absl::FailedPreconditionError(
        fmt::format("is immutable ({}) and needs --replace, which deletes it and creates it again",
                    state.item.detail));
  }

  state.item.action = Action::kReplace;
  if (!orphan) state.item.detail += "; its pods are deleted with it";
  state.warnings.insert(step.caveats.begin(), step.caveats.end());
  for (const std::string& effect : EffectsOfReplacing(step, live, orphan))
    state.warnings.insert(effect);
  if (Json planned = object; orphan) {
    RETURN_IF_ERROR(LetAdoptedPodsRollBack(step, planned, state));
    RETURN_IF_ERROR(WarnOfAdoptedVersions(step, planned, live, state));
  }
  if (!options_.dry_run) {
    Note(
        fmt::format("deleting {} to replace it; if this run is interrupted, repeat it with --at {}",
                    kube::DisplayName(step.key), step.at));
  }
  const bool has_dependents = IsWorkload(step.key) || step.has_dependents ||
                              !step.live_dependents.empty() || CrdOf(step.key).has_value();
  ASSIGN_OR_RETURN(const Response deletion,
                   cluster_.DeleteObject(Target::Of(step), kube::TextAt(live, "metadata.uid"),
                                         {.orphan = orphan && has_dependents,
                                          // Its own parts may have the same names.
                                          .foreground = !step.parts.empty(),
                                          .dry_run = options_.dry_run}));
  if (deletion.status == 409) return false;
  // 404 may follow a response that was lost. Either way it is gone, and its parts are needed.
  if (!deletion.ok() && deletion.status != 404 && !MayNotCheck(deletion)) return Refusal(deletion);
  if (step.parts.empty()) return options_.dry_run;
  if (!options_.dry_run) {
    // Or --unstick would let it go before the garbage collector has seen to its pods.
    const Deadline deadline = After(std::min<base::Duration>(options_.wait, kControllerWait));
    const auto is_gone = [](const Json& now) { return !IsTerminating(now); };
    RETURN_IF_ERROR(cluster_.Await(Target::Of(step), deadline, is_gone).status());
    RETURN_IF_ERROR(Settled(Target::Of(step)).status());
  }
  const base::MutexLock lock(mutex_);
  live_uids_.erase(step.key);
  state.vacated = true;
  return true;
}

// It goes by the pods, since an interrupted run may have deleted the set that they had.
absl::Status Execution::LetAdoptedPodsRollBack(const Step& step, Json& set, StepState& state) {
  if (!step.revert || !step.key.Is("apps", "statefulsets")) return absl::OkStatus();
  const int64_t start = kube::NumberAt(set, "spec.ordinals.start");
  const int64_t held = std::min(PartitionOf(set), kube::NumberAt(set, "spec.replicas"));
  for (int64_t i = 0; i < held; ++i) {
    const kube::ObjectKey key{"", "pods", step.key.ns,
                              fmt::format("{}-{}", step.key.name, start + i)};
    ASSIGN_OR_RETURN(const Json pod, cluster_.Get({key, "v1"}));
    if (pod.is_null() || IsTerminating(pod) ||
        step.pod_versions.contains(VersionOfPod(pod, step.original))) {
      continue;
    }
    // Without its partition, one that was between versions would run only the newer one.
    state.warnings.insert(step.revert_caveat.empty() ? LetRollBack(step.key, set)
                                                     : step.revert_caveat);
    break;
  }
  return absl::OkStatus();
}

// They were left to the workload that was there.
bool Execution::RevisitPartsOfVacated() {
  const base::MutexLock lock(mutex_);
  bool any = false;
  for (size_t i = 0; i < states_.size(); ++i) {
    if (!std::exchange(states_[i].vacated, false)) continue;
    any = true;
    states_[i].fresh = options_.dry_run;
    states_[i].revisit = !options_.dry_run;
    for (size_t part = 0; part < states_.size(); ++part) {
      if (std::ranges::count(plan_.steps[part].workloads, plan_.steps[i].key) == 0) continue;
      states_[part].revisit = true;
      live_uids_.erase(plan_.steps[part].key);
    }
  }
  return any;
}

// Somebody may have created a namesake, such as a Secret with a new password.
void Execution::WarnIfDifferent(const Step& step, const Json& live, StepState& state) const {
  if (state.fresh || step.role != Step::Role::kSelected || IsVolume(step.key)) return;
  const auto record = kube::ParseReleaseRecord(step.key);
  if (record.has_value() && kube::ReleaseStatus(step.key, step.original) == "deployed" &&
      kube::ReleaseStatus(step.key, live).starts_with("uninstall")) {
    state.warnings.insert(
        fmt::format("Helm still takes the release for uninstalled; `undelete --release {} -n {} "
                    "--at {} --revert` corrects that",
                    record->release.name, record->release.ns, step.at));
    return;
  }
  // Controllers make parts with the same names, and keep changing them.
  const bool is_part = !step.workloads.empty() || step.key.Is("apps", "replicasets");
  const std::string path = state.replaced && !is_part ? FirstDifference(step, live) : "";
  if (path.empty()) return;
  state.warnings.insert(fmt::format(
      "{} was created again and differs from the backup (in {}); undelete with its name, "
      "--revert and --at {} overwrites it",
      kube::DisplayName(step.key), path, step.at));
}

void Execution::Prune() {
  // What failed to be reverted may still use what was added for it.
  const bool complete =
      std::ranges::all_of(states_, [](const StepState& state) { return state.failure.ok(); }) &&
      std::ranges::count(plan_.left_out.items, Action::kFail, &Item::action) == 0;
  for (const Surplus& surplus : plan_.surplus) {
    Item item = ItemOf(surplus);
    if (surplus.prune && !complete && !options_.dry_run) {
      item.action = Action::kSkip;
      item.detail += "; not pruned while other objects fail";
    } else if (const absl::StatusOr<bool> exists = PruneOne(surplus); !exists.ok()) {
      item.action = Action::kFail;
      item.detail = fmt::format("{}: {}", item.detail, base::Message(exists.status()));
      item.error = exists.status().code();
    } else if (!*exists) {
      continue;
    }
    AddItem(std::move(item));
  }
}

// Returns whether it was still there. A namesake that the backups do not know yet is left alone.
absl::StatusOr<bool> Execution::PruneOne(const Surplus& surplus) {
  const Target target{surplus.key, surplus.api_version};
  const absl::StatusOr<Json> live = cluster_.Get(target);
  if (!live.ok() && !surplus.prune) return true;
  RETURN_IF_ERROR(live.status());
  if (kube::TextAt(*live, "metadata.uid") != surplus.uid || IsTerminating(*live)) return false;
  if (!surplus.prune || (options_.dry_run && !has_admission_)) return true;

  if (surplus.workload.has_value() && !options_.dry_run) {
    // Or it would make the pod again as it was.
    const Target workload = Target::Of(plan_.steps[index_.at(*surplus.workload)]);
    RETURN_IF_ERROR(cluster_
                        .Await(workload, After(kControllerWait),
                               [](const Json& now) {
                                 return kube::NumberAt(now, "status.observedGeneration") >=
                                        kube::NumberAt(now, "metadata.generation");
                               })
                        .status());
  }
  ASSIGN_OR_RETURN(const Response response,
                   cluster_.DeleteObject(target, surplus.uid, {.dry_run = options_.dry_run}));
  if (!response.ok() && !IsStale(response) && !MayNotCheck(response)) return Refusal(response);
  return true;
}

}  // namespace undelete
