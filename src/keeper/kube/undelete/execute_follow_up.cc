#include <fmt/format.h>

#include <algorithm>

#include "base/status.h"
#include "kube/metadata.h"
#include "undelete/execution.h"
#include "undelete/follow_up.h"
#include "undelete/rules.h"

namespace undelete {
namespace {

// Admission goes by the status, which the quota's controller writes.
bool IsInForce(const Json& quota) {
  return kube::At(quota, "spec.hard").empty() || !kube::At(quota, "status.hard").empty();
}

}  // namespace

// A dependent that the garbage collector has not reached yet still names its deleted owner.
Execution::Owners Execution::AdoptedOwners(const Json& live) {
  Owners owners{.references = kube::ListAt(live, "metadata.ownerReferences")};
  for (Json& reference : owners.references) {
    const auto owner = plan_.owners.find(kube::TextAt(reference, "uid"));
    if (owner == plan_.owners.end() || !index_.contains(owner->second)) continue;
    const std::string uid = LiveUid(owner->second);
    owners.complete = owners.complete && !uid.empty();
    if (!uid.empty()) reference["uid"] = uid;
  }
  return owners;
}

// Gives an object that exists what could not be part of its creation.
absl::StatusOr<bool> Execution::FollowUp(const Step& step, Json live, StepState& state) {
  if (IsPending(step, live) && LacksStatus(step, live)) {
    ASSIGN_OR_RETURN(const bool done, RestoreStatus(step, live, state));
    if (!done) return false;
  }
  ASSIGN_OR_RETURN(const bool linked, Link(step, live, state));
  if (!linked) return false;
  if (IsQuota(step.key) && step.rank != kLastRank && has_admission_ && !IsInForce(live)) {
    ASSIGN_OR_RETURN(
        live,
        cluster_.Await(Target::Of(step),
                       After(std::min<base::Duration>(options_.wait, kControllerWait)), IsInForce));
    if (!IsInForce(live)) {
      state.warnings.insert(
          fmt::format("{} is not in force yet, so the restored pods may exceed it",
                      kube::DisplayName(step.key)));
    }
  }
  Json managers = IsPending(step, live) ? Json() : OriginalManagers(step, live);
  if (managers.is_null()) return true;
  return Patched(step, live, {{"metadata", {{"managedFields", std::move(managers)}}}});
}

absl::StatusOr<bool> Execution::RestoreStatus(const Step& step, Json& live, StepState& state) {
  Json status = step.status;
  const bool stateful = step.key.Is("apps", "statefulsets");
  // The controller's next write, which it does not make conditional, sets this again.
  if (stateful) status["observedGeneration"] = 0;
  if (step.key.Is("batch", "cronjobs")) {
    status["active"] = Json::array();
    for (Json job : kube::ListAt(step.status, "active")) {
      const std::string uid = LiveUid({"batch", "jobs", step.key.ns, kube::TextAt(job, "name")});
      if (uid.empty()) continue;
      job.update({{"uid", uid}, {"namespace", step.key.ns}});
      job.erase("resourceVersion");
      status["active"].push_back(std::move(job));
    }
  }

  ASSIGN_OR_RETURN(Response response, cluster_.Patch(Target::Of(step), live,
                                                     {{"status", std::move(status)}}, "/status"));
  if (response.status == 409) return false;
  if (!response.ok()) {
    const absl::Status refusal = Refusal(response);
    // The roles `admin` and `edit` do not cover a status, and a CronJob must not stay suspended.
    const bool optional =
        CrdOf(step.key).has_value() || (step.key.Is("batch", "cronjobs") && IsDenial(refusal));
    if (!optional || IsPassingRefusal(base::Message(refusal))) {
      return base::Annotate(refusal, IsHeld(step) ? "created, but suspended until it has its status"
                                                  : "created, but without its status");
    }
    // Without that subresource, the status was part of the creation.
    if (response.status == 404 && !kube::At(live, "status").empty()) return true;
    state.warnings.insert(fmt::format("{} is restored without its status: {}",
                                      kube::DisplayName(step.key), base::Message(refusal)));
    return true;
  }
  live = std::move(response.body);
  if (!stateful) return true;
  ASSIGN_OR_RETURN(
      live, cluster_.Await(
                Target::Of(step), After(std::min<base::Duration>(options_.wait, kControllerWait)),
                [](const Json& set) {
                  return set.is_null() || kube::NumberAt(set, "status.observedGeneration") > 0;
                }));
  return !live.is_null() && HasItsRevision(step, live);
}

absl::StatusOr<bool> Execution::Link(const Step& step, Json& live, StepState& state) {
  Json patch;
  Owners owners = AdoptedOwners(live);
  const bool pending = IsPending(step, live);
  // An owner that is let go leaves its dependents as orphans.
  const bool orphaned = options_.unstick && !state.replaced && step.role == Step::Role::kSelected &&
                        owners.references.empty();
  if (pending || orphaned) {
    ASSIGN_OR_RETURN(const Owners planned, CurrentOwners(step, state));
    for (const Json& reference : planned.references) {
      // A controller may have adopted it.
      const bool listed =
          std::any_of(owners.references.begin(), owners.references.end(), [&](const Json& other) {
            return kube::At(other, "uid") == reference["uid"] ||
                   (kube::At(other, "controller") == true &&
                    kube::At(reference, "controller") == true);
          });
      if (!listed) owners.references.push_back(reference);
    }
    owners.complete = planned.complete;
  }
  state.revisit = state.revisit || !owners.complete;
  if (!owners.complete) return true;

  if (pending) patch["metadata"]["annotations"][kPendingAnnotation] = nullptr;
  if (pending && IsHeld(step)) patch["spec"]["suspend"] = false;
  if (owners.references != kube::ListAt(live, "metadata.ownerReferences")) {
    patch["metadata"]["ownerReferences"] = std::move(owners.references);
  }
  if (patch.is_null()) return true;
  return Patched(step, live, std::move(patch));
}

absl::StatusOr<bool> Execution::Patched(const Step& step, Json& live, Json patch) {
  ASSIGN_OR_RETURN(Response response, cluster_.Patch(Target::Of(step), live, std::move(patch)));
  if (IsStale(response)) return false;
  if (!response.ok())
    return base::Annotate(Refusal(response, step.object), "restored, but not completed");
  live = std::move(response.body);
  return true;
}

}  // namespace undelete
