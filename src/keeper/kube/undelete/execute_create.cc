#include <fmt/format.h>

#include <algorithm>
#include <thread>

#include "base/status.h"
#include "kube/metadata.h"
#include "undelete/execution.h"
#include "undelete/follow_up.h"
#include "undelete/rules.h"
#include "undelete/workloads.h"

namespace undelete {
namespace {

constexpr auto kCachePause = std::chrono::seconds(1);
constexpr int kNotFoundMax = 10;
constexpr auto kNotFoundPause = std::chrono::milliseconds(250);

// Helm trims old records, and two records of a release must not both be `deployed`.
absl::StatusOr<std::string> WhyOutdated(Cluster& cluster, const Step& record) {
  Target collection = Target::Of(record);
  collection.key.name.clear();
  const absl::StatusOr<std::vector<Json>> others = cluster.List(collection);
  // Whoever may not list them can still restore the release.
  if (IsDenial(others.status())) return "";
  RETURN_IF_ERROR(others.status());
  for (const Json& other : *others) {
    kube::ObjectKey key = record.key;
    key.name = kube::TextAt(other, "metadata.name");
    if (key != record.key && kube::ReleaseStatus(key, other) == "deployed" &&
        !IsTerminating(other) &&
        kube::ReleaseOf(key, other) == kube::ReleaseOf(record.key, record.original)) {
      return "Helm has deployed another revision of the release since";
    }
  }
  return "";
}

}  // namespace

// Empty if it is.
absl::StatusOr<std::string> Execution::WhyNotNeeded(const Step& step) {
  if (!step.revert && has_admission_ && !IsFresh(NamespaceOf(step.key), step) &&
      kube::ReleaseStatus(step.key, step.original) == "deployed") {
    return WhyOutdated(cluster_, step);
  }
  for (const kube::ObjectKey& key : step.workloads) {
    if (IsFresh(key, step) || (options_.dry_run && IsFresh(NamespaceOf(key), step))) continue;
    ASSIGN_OR_RETURN(const Json live, cluster_.Get(Target::Of(plan_.steps[index_.at(key)])));
    if (!live.is_null() && !IsTerminating(live)) return "left to the workload, which exists";
  }
  if (!IsPod(step.key) || kube::At(ControllerOf(step.original), "kind") != "DaemonSet") return "";
  const std::string node = kube::TextAt(step.original, "spec.nodeName");
  if (node.empty()) return "";
  // Whoever may not read nodes finds out when the pod does not start.
  const absl::StatusOr<Json> live = cluster_.Get({{.resource = "nodes", .name = node}, "v1"});
  return live.ok() && live->is_null() ? "its node is gone" : "";
}

// The plan goes by the backups, but the account may have stayed, or been created again since. The
// token controller deletes a Secret that does not fit its account.
absl::StatusOr<bool> Execution::FitTokenToAccount(const Step& step, Json& secret,
                                                  StepState& state) {
  const std::string uid = kube::AnnotationOf(step.original, kAccountUidAnnotation);
  const kube::ObjectKey key{"", "serviceaccounts", step.key.ns,
                            kube::AnnotationOf(secret, "kubernetes.io/service-account.name")};
  if (!step.key.Is("", "secrets") || uid.empty() || key.name.empty() || !has_admission_ ||
      kube::At(secret, "type") != "kubernetes.io/service-account-token") {
    return false;
  }
  const StepState* planned = StateOf(key, step);
  if (planned == nullptr || !planned->fresh) {
    const absl::StatusOr<Json> account = cluster_.Get({key, "v1"});
    // Whoever may not read accounts can still restore Secrets.
    if (IsDenial(account.status())) return false;
    RETURN_IF_ERROR(account.status());
    if (account->is_null()) {
      state.item.consequence = planned != nullptr && !planned->failure.ok();
      return absl::FailedPreconditionError(fmt::format(
          "needs {}, which does not exist: undelete that first", kube::DisplayName(key)));
    }
    if (kube::At(*account, "metadata.uid") == uid) {
      secret = step.original;
      PrepareForCreation(step.key, secret);
      return true;
    }
  }
  DropToken(secret);
  state.warnings.insert(NewTokenWarning(step.key));
  return false;
}

absl::Status Execution::AwaitPods(const Step& step) {
  const Deadline deadline = After(options_.wait);
  Note(
      fmt::format("waiting for the restored pods of {} to get ready", kube::DisplayName(step.key)));
  for (const kube::ObjectKey& key : step.parts) {
    const Step& part = plan_.steps[index_.at(key)];
    if (!IsPod(key) || !IsReadyPod(part.original) || LiveUid(key).empty()) continue;
    ASSIGN_OR_RETURN(const Json pod, cluster_.Await(Target::Of(part), deadline, IsReadyPod));
    if (IsReadyPod(pod)) continue;
    return base::MakeStatus(absl::StatusCode::kDeadlineExceeded,
                            "{} is not ready, and the unfinished rollout would replace it; run "
                            "again when it is, or raise --wait",
                            kube::DisplayName(key));
  }
  std::this_thread::sleep_for(std::min<base::Duration>(
      options_.wait,
      std::chrono::seconds(1 + kube::NumberAt(step.object, "spec.minReadySeconds"))));
  return absl::OkStatus();
}

// A controller that knows only some of the parts replaces the others, or scales up the wrong ones.
absl::Status Execution::AwaitControllerCache(const Step& step) {
  const bool converges = kube::At(step.object, "spec.paused") != true && step.revert_caveat.empty();
  if (converges || step.parts.empty() || !has_admission_) return absl::OkStatus();
  // Nothing shows that a pod without an owner has reached the cache.
  if (!step.key.Is("apps", "deployments")) {
    std::this_thread::sleep_for(kCachePause);
    return absl::OkStatus();
  }
  // The controller of ReplicaSets shares that cache.
  const Deadline deadline = After(std::min<base::Duration>(options_.wait, kControllerWait));
  const auto is_known = [](const Json& set) {
    return set.is_null() || kube::NumberAt(set, "status.observedGeneration") > 0;
  };
  // Controllers that are not running read all of them when they start.
  for (const kube::ObjectKey& key : step.parts) {
    RETURN_IF_ERROR(
        cluster_.Await(Target::Of(plan_.steps[index_.at(key)]), deadline, is_known).status());
  }
  return absl::OkStatus();
}

absl::StatusOr<bool> Execution::Create(const Step& step, Json& object, StepState& state) {
  if (step.finished != 0) {
    state.item = FinishedItem(step);
    return true;
  }
  ASSIGN_OR_RETURN(std::string why, WhyNotNeeded(step));
  if (!why.empty()) {
    state.item = {.key = step.key, .action = Action::kSkip, .detail = std::move(why)};
    return true;
  }
  for (const kube::ObjectKey& part : step.parts) {
    if (!plan_.steps[index_.at(part)].workloads.empty())
      RETURN_IF_ERROR(Require(part, step, state));
  }
  if (step.awaits_pods && !options_.dry_run) RETURN_IF_ERROR(AwaitPods(step));
  if (!options_.dry_run) RETURN_IF_ERROR(AwaitControllerCache(step));
  if (IsClaim(step.key)) {
    const kube::ObjectKey key{.resource = "persistentvolumes",
                              .name = kube::TextAt(step.object, "spec.volumeName")};
    const StepState* volume = StateOf(key, step);
    if (volume != nullptr && volume->data_lost) UnbindClaim(object);
  }
  ASSIGN_OR_RETURN(const bool keeps_token, FitTokenToAccount(step, object, state));

  ASSIGN_OR_RETURN(const Owners owners, CurrentOwners(step, state));
  Json sent = object;
  // In a dry run, the pods of what it replaces are still there.
  if (!options_.dry_run || state.item.action != Action::kReplace) {
    RETURN_IF_ERROR(LetAdoptedPodsRollBack(step, sent, state));
    RETURN_IF_ERROR(WarnOfAdoptedVersions(step, sent, Json(), state));
  }
  kube::EraseAt(sent, "metadata.ownerReferences");
  if (!owners.references.empty()) sent["metadata"]["ownerReferences"] = owners.references;
  if (!owners.complete || !step.status.is_null()) {
    kube::MemberAt(sent, {"metadata", "annotations", kPendingAnnotation}) = step.uid;
  }
  if (IsHeld(step)) kube::MemberAt(sent, {"spec", "suspend"}) = true;

  Json created;
  if (options_.dry_run) {
    ASSIGN_OR_RETURN(const bool done, CheckCreation(step, sent, object, state));
    if (!done) return false;
  } else {
    ASSIGN_OR_RETURN(Response response, cluster_.Create(Target::Of(step), sent,
                                                        {.protobuf = step.protobuf,
                                                         .manager = CreatingManager(step)}));
    if (response.ok()) {
      created = std::move(response.body);
    } else {
      // If a response was lost, the repeated request conflicts with the first, or exceeds a quota.
      created = cluster_.Get(Target::Of(step)).value_or(Json());
      if (!IsAsCreated(step, sent, created)) return Refused(step, response, object, state);
    }
    if (kube::TextAt(created, "metadata.uid").empty()) return false;
  }

  if (state.item.action != Action::kReplace)
    state.item = {.key = step.key, .action = Action::kCreate};
  state.fresh = state.replaced = true;
  state.warnings.insert(step.caveats.begin(), step.caveats.end());
  if (keeps_token) state.warnings.erase(NewTokenWarning(step.key));
  if (!state.lost_address.empty()) {
    const std::string now = NewAddresses(step.object, created);
    state.warnings.insert(fmt::format("{}: its {} is not available any more, so it {}",
                                      kube::DisplayName(step.key), state.lost_address,
                                      now.empty() ? "gets another" : "has " + now));
  }
  if (options_.dry_run) return true;
  RETURN_IF_ERROR(NoteExisting(step, created, state));
  return FollowUp(step, std::move(created), state);
}

// A server-side dry run, unless the object needs something that exists only after the real run.
absl::StatusOr<bool> Execution::CheckCreation(const Step& step, const Json& sent, Json& object,
                                              StepState& state) {
  if (!has_admission_) return true;
  state.unchecked = WasTerminating(step.key) || state.item.action == Action::kReplace;
  for (const auto& key : {NamespaceOf(step.key), CrdOf(step.key)}) {
    const StepState* parent = StateOf(key, step);
    state.unchecked = state.unchecked || (parent != nullptr && parent->fresh);
  }
  if (state.unchecked) return true;

  ASSIGN_OR_RETURN(
      const Response response,
      cluster_.Create(Target::Of(step), sent, {.protobuf = step.protobuf, .dry_run = true}));
  if (response.ok() || MayNotCheck(response)) return true;
  const std::string message = kube::TextAt(response.body, "message");
  state.unchecked =
      WillBeServed(message) || message.find("does not support dry run") != std::string::npos;
  // Such as a pod's service account, or the role of a binding.
  const bool misses_one = message.find(" found") != std::string::npos;
  for (size_t i = 0; misses_one && plan_.steps[i].wave < step.wave; ++i) {
    const std::string& name = plan_.steps[i].key.name;
    state.unchecked =
        state.unchecked ||
        (states_[i].fresh && (message.find('"' + name + "\" not found") != std::string::npos ||
                              message.find(' ' + name + " was found") != std::string::npos));
  }
  if (state.unchecked) return true;
  return Refused(step, response, object, state);
}

absl::StatusOr<bool> Execution::Refused(const Step& step, const Response& response, Json& object,
                                        StepState& state) {
  if (response.status == 409) return false;
  if (step.key.Is("", "services")) {
    // The address may be taken by this very Service, if the response to its creation was lost.
    ASSIGN_OR_RETURN(const Json live, cluster_.Get(Target::Of(step)));
    if (!live.is_null()) return false;
    if (const std::string taken = DropTakenAddresses(response, object); !taken.empty()) {
      state.lost_address += (state.lost_address.empty() ? "" : ", ") + taken;
      return false;
    }
  }
  // Other API servers of the cluster learn of a new CRD a little later.
  const StepState* crd = StateOf(CrdOf(step.key), step);
  if (response.status == 404 && crd != nullptr && crd->replaced &&
      ++state.not_found < kNotFoundMax) {
    std::this_thread::sleep_for(kNotFoundPause);
    return false;
  }
  return Refusal(response, object);
}

// An owner that is gone for good is left out, or the garbage collector would delete the object.
absl::StatusOr<Execution::Owners> Execution::CurrentOwners(const Step& step, StepState& state) {
  Owners owners;
  for (Json reference : kube::ListAt(step.object, "metadata.ownerReferences")) {
    const auto owner = plan_.owners.find(kube::TextAt(reference, "uid"));
    std::string uid;
    if (owner != plan_.owners.end() && index_.contains(owner->second)) {
      uid = LiveUid(owner->second);
      const Step::Role role = plan_.steps[index_.at(owner->second)].role;
      if (uid.empty() && role != Step::Role::kPrerequisite) {
        owners.complete = false;
        continue;
      }
    } else if (owner != plan_.owners.end()) {
      ASSIGN_OR_RETURN(const Json live,
                       cluster_.Get({owner->second, kube::TextAt(reference, "apiVersion")}));
      if (!IsTerminating(live)) uid = kube::TextAt(live, "metadata.uid");
    }
    if (uid.empty()) {
      state.warnings.insert(
          fmt::format("{} is restored without its owner {}/{}, which does not exist",
                      kube::DisplayName(step.key), kube::TextAt(reference, "kind"),
                      kube::TextAt(reference, "name")));
      continue;
    }
    reference["uid"] = uid;
    owners.references.push_back(std::move(reference));
  }
  return owners;
}

}  // namespace undelete
