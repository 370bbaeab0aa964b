#include <fmt/format.h>

#include <algorithm>
#include <atomic>

#include "base/status.h"
#include "kube/metadata.h"
#include "undelete/execution.h"
#include "undelete/rules.h"

namespace undelete {
namespace {

std::string PolicyOf(const Json& volume) {
  return kube::TextAt(volume, "spec.persistentVolumeReclaimPolicy");
}

}  // namespace

// A read that fails here is repeated, and reported, when its object is restored.
void Execution::WarnOfImminentReclaim(const Step& step, StepState& state) {
  const kube::ObjectKey claim = ClaimOfVolume(step.object);
  if (!IsVolume(step.key) || IsRetained(step.object) || !index_.contains(claim)) return;
  const auto live_object = [&](const kube::ObjectKey& key) {
    return cluster_.Get({key, "v1"}).value_or(Json());
  };
  const Json volume = live_object(step.key);
  if (IsRetained(volume) || ClaimOfVolume(volume) != claim ||
      !(IsTerminating(live_object(claim)) ||
        IsTerminating(live_object({.resource = "namespaces", .name = claim.ns})))) {
    return;
  }
  const std::string warning = fmt::format(
      "{} has the reclaim policy {}, so its data is deleted once {} is gone; "
      "to keep it, add --unstick, or run now: "
      R"(kubectl patch {} -p '{{"spec":{{"persistentVolumeReclaimPolicy":"Retain"}}}}')",
      kube::DisplayName(step.key), PolicyOf(volume), kube::DisplayName(claim),
      kube::ShellName(step.key));
  if (options_.dry_run) {
    state.warnings.insert(warning);
  } else {
    Note(warning);
  }
}

absl::StatusOr<VolumeDecision> Execution::DecideOn(const Step& step, const Json& live,
                                                   StepState& state) {
  const kube::ObjectKey claim = ClaimOfVolume(step.object);
  const bool claim_planned = index_.contains(claim);
  Json live_claim;
  if (!claim.name.empty() && !(options_.dry_run && IsFresh(NamespaceOf(claim), step))) {
    absl::StatusOr<Json> read =
        claim_planned ? Settled({claim, "v1"}) : cluster_.Get({claim, "v1"});
    if (absl::IsDeadlineExceeded(read.status())) {
      state.item.consequence = true;
      return absl::DeadlineExceededError(
          fmt::format("needs {}, which is still terminating", kube::DisplayName(claim)));
    }
    ASSIGN_OR_RETURN(live_claim, std::move(read));
  }
  // A dry run has not really set the policy.
  Json volume = live;
  if (state.retained && !volume.is_null()) HoldVolume("", volume);
  VolumeDecision decision = DecideVolume({.step = step,
                                          .live = volume,
                                          .live_claim = live_claim,
                                          .claim_planned = claim_planned,
                                          .retained = step.retained || state.retained});
  if (decision.action == Action::kFail) return absl::FailedPreconditionError(decision.detail);
  if (!decision.warning.empty()) state.warnings.insert(decision.warning);
  state.data_lost = decision.data_lost;
  state.revisit = claim_planned && live_claim.is_null() && !decision.data_lost;
  if (state.item.action == Action::kKeep && decision.action != Action::kCreate) {
    state.item.action = decision.action;
    state.item.detail = decision.detail;
  }
  return decision;
}

absl::StatusOr<bool> Execution::Rebind(const Step& step, const Json& live,
                                       const VolumeDecision& decision, StepState& state) {
  RETURN_IF_ERROR(NoteExisting(step, live, state));
  if (options_.dry_run) return true;
  if (kube::At(live, "spec.claimRef") == decision.claim_ref) return FollowUp(step, live, state);
  Json patch;
  patch["spec"]["claimRef"] = {{"uid", nullptr}, {"resourceVersion", nullptr}};
  patch["spec"]["claimRef"].update(decision.claim_ref);
  ASSIGN_OR_RETURN(Response response, cluster_.Patch(Target::Of(step), live, std::move(patch)));
  if (IsStale(response)) return false;
  if (!response.ok()) return Refusal(response);
  return FollowUp(step, std::move(response.body), state);
}

// Nothing is let go before every volume of the plan is retained, since the garbage collector may
// carry a deletion on to any claim.
void Execution::SecureVolumes() {
  std::atomic<bool> any_terminating = false;
  ForEachStep([&](const Step& step, StepState&) {
    // A read that fails is repeated, and reported, when its object is restored.
    const auto look_at = [&](const Target& target) {
      if (!any_terminating && IsTerminating(cluster_.Get(target).value_or(Json()))) {
        any_terminating = true;
      }
    };
    look_at(Target::Of(step));
    for (const kube::ObjectKey& pod : step.former_pods) {
      if (!IsJob(step.key)) look_at({pod, "v1"});
    }
    return absl::OkStatus();
  });
  if (!any_terminating) return;
  ForEachStep([&](const Step& step, StepState& state) {
    return IsVolume(step.key) ? SecureVolume(step, state) : absl::OkStatus();
  });
  may_release_ =
      std::ranges::all_of(states_, [](const StepState& state) { return state.failure.ok(); });
}

// A terminating volume is replaced while its claim is still there. If the run is killed in between,
// that claim tells the next one that the storage was never reclaimed.
absl::Status Execution::SecureVolume(const Step& step, StepState& state) {
  const Target target = Target::Of(step);
  RETURN_IF_ERROR(Retain(step.key.name));
  ASSIGN_OR_RETURN(Json live, cluster_.Get(target));
  state.retained = !live.is_null();
  if (!live.is_null() && !IsTerminating(live)) return absl::OkStatus();

  Json object = step.object;
  if (!IsRetained(object)) HoldVolume(PolicyOf(object), object);
  if (live.is_null()) {
    const kube::ObjectKey key = ClaimOfVolume(object);
    if (key.name.empty()) return absl::OkStatus();
    ASSIGN_OR_RETURN(const Json claim, cluster_.Get({key, "v1"}));
    if (claim.is_null() || !IsTerminating(claim) ||
        kube::At(claim, "metadata.uid") != kube::At(object, "spec.claimRef.uid")) {
      return absl::OkStatus();
    }
    state.retained = true;
  } else if (live.contains("spec") && live["spec"].contains("claimRef")) {
    object["spec"]["claimRef"] = live["spec"]["claimRef"];
  }
  return UntilDone([&]() -> absl::StatusOr<bool> {
    ASSIGN_OR_RETURN(live, cluster_.Get(target));
    if (live.is_null()) return Create(step, object, state);
    if (!IsTerminating(live)) return true;
    RETURN_IF_ERROR(Release(target, live));
    return options_.dry_run;
  });
}

absl::Status Execution::Retain(const std::string& volume) {
  if (volume.empty()) return absl::OkStatus();
  const Target target{{.resource = "persistentvolumes", .name = volume}, "v1"};
  // It outlasts an attempt, since a write whose response is lost looks like a conflict.
  Json before;
  const absl::Status retained = UntilDone([&]() -> absl::StatusOr<bool> {
    ASSIGN_OR_RETURN(const Json live, cluster_.Get(target));
    if (live.is_null()) before = nullptr;
    if (IsRetained(live)) return true;
    before = live;
    if (options_.dry_run) return true;
    Json patch;
    HoldVolume(PolicyOf(live), patch);
    ASSIGN_OR_RETURN(const Response response, cluster_.Patch(target, live, std::move(patch)));
    if (IsStale(response)) return false;
    if (!response.ok()) return Refusal(response);
    if (!IsRetained(response.body)) return absl::FailedPreconditionError("admission undoes that");
    return true;
  });
  const std::string name = kube::DisplayName(target.key);
  if (!retained.ok()) return base::Annotate(retained, "cannot set the policy Retain on " + name);
  if (before.is_null()) return absl::OkStatus();

  const std::string policy = PolicyOf(before);
  const std::string phase = kube::TextAt(before, "status.phase");
  if (phase == "Released" || phase == "Failed") {
    Warn(fmt::format("{} was released with the policy {}: its data may be deleted already", name,
                     policy));
  }
  AddItem({.key = target.key,
           .action = Action::kRetain,
           .detail = index_.contains(target.key)
                         ? "policy Retain until it is bound again, then " + policy
                         : "policy Retain instead of " + policy});
  return absl::OkStatus();
}

absl::Status Execution::RestorePolicy(const Step& step, StepState& state) {
  if (!IsVolume(step.key)) return absl::OkStatus();
  return UntilDone([&]() -> absl::StatusOr<bool> {
    ASSIGN_OR_RETURN(Json live, cluster_.Get(Target::Of(step)));
    const std::string policy = kube::AnnotationOf(live, kPolicyAnnotation);
    if (policy.empty()) return true;

    Json claim, space;
    if (const kube::ObjectKey key = ClaimOfVolume(live); !key.name.empty()) {
      ASSIGN_OR_RETURN(space, cluster_.Get({{.resource = "namespaces", .name = key.ns}, "v1"}));
      ASSIGN_OR_RETURN(claim, cluster_.Get({key, "v1"}));
    }
    // Its owner's deletion would take the claim along.
    const StepState* claim_state = StateOf(ClaimOfVolume(live), step);
    const bool doomed =
        IsTerminating(space) || IsTerminating(claim) ||
        (claim_state != nullptr && (claim_state->revisit || !claim_state->failure.ok()));
    const auto is_safe = [&](const Json& volume) { return IsSafelyBound(volume, claim); };
    if (!claim.is_null() && !doomed) {
      ASSIGN_OR_RETURN(live, cluster_.Await(Target::Of(step), After(kControllerWait), is_safe));
    }
    if (doomed || !is_safe(live)) {
      state.warnings.insert(
          fmt::format("{} keeps the reclaim policy Retain while it is not safely bound; a later "
                      "run sets {} again",
                      kube::DisplayName(step.key), policy));
      return true;
    }
    Json patch;
    patch["spec"]["persistentVolumeReclaimPolicy"] = policy;
    patch["metadata"]["annotations"][kPolicyAnnotation] = nullptr;
    ASSIGN_OR_RETURN(const bool done, Patched(step, live, std::move(patch)));
    if (!done) return false;
    // Hands the field back to its manager.
    RETURN_IF_ERROR(Restore(step, state));
    return true;
  });
}

}  // namespace undelete
