#include <fmt/format.h>

#include <algorithm>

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
  if (!step.revert_caveat.empty() &&
      kube::At(live, "spec.template") != kube::At(shown, "spec.template")) {
    state.warnings.insert(step.revert_caveat);
  }
  if (options_.dry_run && !has_admission_) return true;

  ASSIGN_OR_RETURN(Response response,
                   cluster_.Update(Target::Of(step), reverted,
                                   {.protobuf = step.protobuf, .dry_run = options_.dry_run}));
  if (IsStale(response)) return false;
  if (response.status == 422 && has_admission_) {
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
  Json probe = object;
  // The live Service has them.
  if (step.key.Is("", "services")) EraseNames(probe, {"spec"}, {"clusterIP", "clusterIPs"});
  ASSIGN_OR_RETURN(
      const Response creation,
      cluster_.Create(Target::Of(step), probe, {.protobuf = step.protobuf, .dry_run = true}));
  if (!creation.ok() && creation.status != 409) return refusal;

  const bool orphan = !TakesPodsAlong(step, live);
  const bool owns_claims =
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
  if (!options_.dry_run) {
    Note(
        fmt::format("deleting {} to replace it; if this run is interrupted, repeat it with --at {}",
                    kube::DisplayName(step.key), step.at));
  }
  const bool has_dependents =
      IsWorkload(step.key) || step.has_dependents || CrdOf(step.key).has_value();
  ASSIGN_OR_RETURN(
      const Response deletion,
      cluster_.DeleteObject(Target::Of(step), kube::TextAt(live, "metadata.uid"),
                            {.orphan = orphan && has_dependents, .dry_run = options_.dry_run}));
  if (!deletion.ok() && !IsStale(deletion)) return Refusal(deletion);
  return options_.dry_run;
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
      std::ranges::all_of(states_, [](const StepState& state) { return state.failure.ok(); });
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
  if (!response.ok() && !IsStale(response)) return Refusal(response);
  return true;
}

}  // namespace undelete
