#include "undelete/execute.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <map>
#include <mutex>
#include <set>
#include <thread>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "base/status.h"
#include "kube/diff.h"
#include "kube/secrets.h"
#include "undelete/cluster.h"
#include "undelete/follow_up.h"
#include "undelete/rules.h"
#include "undelete/volumes.h"

namespace undelete {
namespace {

// Of a read followed by a write that conflicts with somebody else's.
constexpr int kAttemptsMax = 20;
constexpr auto kAttemptPause = std::chrono::milliseconds(250);

absl::Status KeepsChanging() {
  return absl::AbortedError("it keeps being changed by somebody else; run again");
}

// What is known of one step. Only the thread that works on the step writes it.
struct StepState {
  Item item;
  bool fresh = false;      // it did not exist, so nothing that it contains does
  bool replaced = false;   // it exists with another UID than it had
  bool revisit = false;    // it needs the second pass
  bool data_lost = false;  // of a volume
  int not_found = 0;       // creations that found no CRD
  std::set<std::string> warnings;
};

// Owner references with today's UIDs.
struct Owners {
  Json references = Json::array();
  bool complete = true;  // false: an owner of the plan does not exist yet
};

class Execution {
 public:
  Execution(const Plan& plan, Api& api, const ExecuteOptions& options)
      : plan_(plan), options_(options), cluster_(api, options), states_(plan.steps.size()) {
    for (size_t i = 0; i < plan.steps.size(); ++i) {
      index_[plan.steps[i].key] = i;
      states_[i].item = {.key = plan.steps[i].key, .action = Action::kKeep};
    }
  }

  Report Run() && {
    // First, because waiting for a terminating namespace or claim lets the data go.
    ForEachStep([&](const Step& step, StepState& state) {
      WarnOfImminentReclaim(step, state);
      return absl::OkStatus();
    });
    ForEachStep([&](const Step& step, StepState& state) { return Restore(step, state); });
    if (!options_.dry_run) {
      // Now that all owners and claims exist.
      ForEachStep([&](const Step& step, StepState& state) {
        return state.revisit && state.item.action != Action::kFail ? Restore(step, state)
                                                                   : absl::OkStatus();
      });
    }

    Report report = plan_.left_out;
    for (size_t i = 0; i < states_.size(); ++i) {
      StepState& state = states_[i];
      report.warnings.insert(report.warnings.end(), state.warnings.begin(), state.warnings.end());
      if (plan_.steps[i].role == Step::Role::kSelected || state.item.action != Action::kKeep) {
        report.items.push_back(std::move(state.item));
      }
    }
    return report;
  }

 private:
  // Wave after wave, the steps of each in parallel.
  void ForEachStep(absl::FunctionRef<absl::Status(const Step&, StepState&)> work) {
    const std::vector<Step>& steps = plan_.steps;
    for (size_t begin = 0, end = 0; begin < steps.size(); begin = end) {
      while (end < steps.size() && steps[end].wave == steps[begin].wave) ++end;
      std::atomic<size_t> next = begin;
      std::vector<std::jthread> workers(std::min(options_.threads, end - begin));
      for (std::jthread& worker : workers) {
        worker = std::jthread([&] {
          for (size_t i = next++; i < end; i = next++)
            Record(work(steps[i], states_[i]), states_[i]);
        });
      }
    }
  }

  static void Record(const absl::Status& status, StepState& state) {
    if (status.ok()) return;
    state.item.action = Action::kFail;
    state.item.detail = base::Message(status);
    state.item.error = status.code();
  }

  // The state of a step of an earlier wave than `step`; nullptr if there is none.
  const StepState* Earlier(const std::optional<kube::ObjectKey>& key, const Step& step) const {
    const auto found = key.has_value() ? index_.find(*key) : index_.end();
    const bool earlier = found != index_.end() && plan_.steps[found->second].wave < step.wave;
    return earlier ? &states_[found->second] : nullptr;
  }

  // A read that fails here is repeated, and reported, when its object is restored.
  void WarnOfImminentReclaim(const Step& step, StepState& state) {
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
        "to keep it, run now: "
        R"(kubectl patch {} -p '{{"spec":{{"persistentVolumeReclaimPolicy":"Retain"}}}}')",
        kube::DisplayName(step.key), kube::TextAt(volume, "spec.persistentVolumeReclaimPolicy"),
        kube::DisplayName(claim), kube::ShellName(step.key));
    if (options_.dry_run) {
      state.warnings.insert(warning);
    } else if (options_.on_note) {
      const std::lock_guard lock(mutex_);
      options_.on_note(warning);
    }
  }

  absl::Status Restore(const Step& step, StepState& state) {
    bool known_missing = false;
    for (const auto& key : {NamespaceOf(step.key), CrdOf(step.key)}) {
      const StepState* parent = Earlier(key, step);
      if (parent == nullptr) continue;
      known_missing = known_missing || parent->fresh;
      if (parent->item.action != Action::kFail) continue;
      const absl::StatusCode error = parent->item.error;
      if (error == absl::StatusCode::kUnavailable) return {error, parent->item.detail};
      return {error, "needs " + kube::DisplayName(parent->item.key)};
    }
    const bool second_pass = std::exchange(state.revisit, false);

    Json object = step.object;
    for (int attempt = 0; attempt < kAttemptsMax; ++attempt) {
      Json live;
      if (!known_missing || second_pass || attempt > 0) {
        absl::StatusOr<Json> found = cluster_.GetSettled(Target::Of(step));
        // Whoever may write to a namespace need not be allowed to read it, or the CRDs.
        const bool hidden = absl::IsFailedPrecondition(found.status());
        if (hidden && step.role == Step::Role::kPrerequisite) return absl::OkStatus();
        ASSIGN_OR_RETURN(live, std::move(found));
      }
      ASSIGN_OR_RETURN(const bool done, Attempt(step, live, object, state));
      if (done) return absl::OkStatus();
    }
    return KeepsChanging();
  }

  // False: the object has to be read again.
  absl::StatusOr<bool> Attempt(const Step& step, const Json& live, Json& object, StepState& state) {
    if (IsVolume(step.key) && !(step.revert && !live.is_null())) {
      ASSIGN_OR_RETURN(const VolumeDecision decision, DecideOn(step, live, state));
      if (decision.action == Action::kSkip) return true;
      if (decision.action == Action::kRebind) return Rebind(step, live, decision, state);
      if (!decision.claim_ref.is_null()) object["spec"]["claimRef"] = decision.claim_ref;
    }
    if (live.is_null()) return Create(step, object, state);
    RETURN_IF_ERROR(NoteExisting(step, live, state));
    if (step.revert && !state.fresh && !IsPending(step, live)) return Revert(step, live, state);

    const StepState* space = Earlier(NamespaceOf(step.key), step);
    if (step.key.Is("", "serviceaccounts") && step.key.name == "default" && space != nullptr &&
        space->replaced) {
      if (space->fresh) state.item.action = Action::kCreate;
      if (Json patch = DefaultAccountPatch(step, live); !patch.is_null()) {
        state.item.action = Action::kCreate;
        if (options_.dry_run) return true;
        return Patched(step, live, std::move(patch));
      }
    }
    WarnIfDifferent(step, live, state);
    if (options_.dry_run) return true;
    return FollowUp(step, live, state);
  }

  absl::Status NoteExisting(const Step& step, const Json& live, StepState& state) {
    const std::string uid = kube::TextAt(live, "metadata.uid");
    state.replaced = uid != step.uid;
    if (step.key.IsCrd() && state.replaced && !options_.dry_run) {
      RETURN_IF_ERROR(cluster_.AwaitEstablished(Target::Of(step)));
    }
    const std::lock_guard lock(mutex_);
    live_uids_[step.key] = uid;
    return absl::OkStatus();
  }

  // Somebody may have created a namesake, such as a Secret with a new password.
  static void WarnIfDifferent(const Step& step, const Json& live, StepState& state) {
    if (!state.replaced || state.fresh || step.role != Step::Role::kSelected || IsVolume(step.key))
      return;
    const std::string path = FirstDifference(step, live);
    if (path.empty()) return;
    state.warnings.insert(
        fmt::format("{} was created again and differs from the backup (in {}); undelete with its "
                    "name, --revert and --at overwrites it",
                    kube::DisplayName(step.key), path));
  }

  absl::StatusOr<bool> Create(const Step& step, Json& object, StepState& state) {
    if (IsClaim(step.key) && HasLostVolume(step)) UnbindClaim(object);
    ASSIGN_OR_RETURN(const Owners owners, CurrentOwners(step, state));
    if (options_.dry_run) {
      state.item.action = Action::kCreate;
      state.fresh = state.replaced = true;
      return true;
    }

    Json sent = object;
    kube::EraseAt(sent, "metadata.ownerReferences");
    if (!owners.references.empty()) sent["metadata"]["ownerReferences"] = owners.references;
    if (!owners.complete || HasCustomStatus(step)) {
      Json& annotations = sent["metadata"]["annotations"];
      if (!annotations.is_object()) annotations = Json::object();
      annotations[kPendingAnnotation] = step.uid;
    }
    ASSIGN_OR_RETURN(const Response response,
                     cluster_.Create(Target::Of(step), sent, step.protobuf));
    if (!response.ok()) return Refused(step, response, object, state);
    if (kube::TextAt(response.body, "metadata.uid").empty()) return false;

    state.item.action = Action::kCreate;
    state.fresh = true;
    RETURN_IF_ERROR(NoteExisting(step, response.body, state));
    return FollowUp(step, response.body, state);
  }

  // False where another attempt may succeed.
  absl::StatusOr<bool> Refused(const Step& step, const Response& response, Json& object,
                               StepState& state) {
    if (response.status == 409) return false;
    if (step.key.Is("", "services")) {
      // The address may be taken by this very Service, if the response to its creation was lost.
      ASSIGN_OR_RETURN(const Json live, cluster_.Get(Target::Of(step)));
      if (!live.is_null()) return false;
      if (const std::string taken = DropTakenAddresses(response, object); !taken.empty()) {
        state.warnings.insert(fmt::format("{}: its {} is not available any more and has changed",
                                          kube::DisplayName(step.key), taken));
        return false;
      }
    }
    // Other API servers of the cluster learn of a new CRD a little later.
    const StepState* crd = Earlier(CrdOf(step.key), step);
    if (response.status == 404 && crd != nullptr && crd->replaced &&
        ++state.not_found < kAttemptsMax / 2) {
      std::this_thread::sleep_for(kAttemptPause);
      return false;
    }
    return Refusal(response, object);
  }

  bool HasLostVolume(const Step& claim) const {
    const kube::ObjectKey key{.resource = "persistentvolumes",
                              .name = kube::TextAt(claim.object, "spec.volumeName")};
    const StepState* volume = Earlier(key, claim);
    return volume != nullptr && volume->data_lost;
  }

  absl::StatusOr<VolumeDecision> DecideOn(const Step& step, const Json& live, StepState& state) {
    const kube::ObjectKey claim = ClaimOfVolume(step.object);
    const bool claim_planned = index_.contains(claim);
    Json live_claim;
    const StepState* space = Earlier(NamespaceOf(claim), step);
    if (!claim.name.empty() && !(options_.dry_run && space != nullptr && space->fresh)) {
      ASSIGN_OR_RETURN(live_claim, claim_planned ? cluster_.GetSettled({claim, "v1"})
                                                 : cluster_.Get({claim, "v1"}));
    }
    VolumeDecision decision = DecideVolume(
        {.step = step, .live = live, .live_claim = live_claim, .claim_planned = claim_planned});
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

  absl::StatusOr<bool> Rebind(const Step& step, const Json& live, const VolumeDecision& decision,
                              StepState& state) {
    RETURN_IF_ERROR(NoteExisting(step, live, state));
    if (options_.dry_run) return true;
    if (kube::At(live, "spec.claimRef") == decision.claim_ref) return FollowUp(step, live, state);
    Json patch;
    patch["spec"]["claimRef"] = {{"uid", nullptr}, {"resourceVersion", nullptr}};
    patch["spec"]["claimRef"].update(decision.claim_ref);
    ASSIGN_OR_RETURN(const Response response,
                     cluster_.Patch(Target::Of(step), live, std::move(patch)));
    if (response.status == 409 || response.status == 404) return false;
    if (!response.ok()) return Refusal(response);
    return FollowUp(step, response.body, state);
  }

  absl::StatusOr<bool> Revert(const Step& step, const Json& live, StepState& state) {
    Json object = RevertedObject(step.key, step.original, live);
    object["apiVersion"] = step.object["apiVersion"];
    Json before = live;
    Json after = object;
    if (step.protobuf) {
      // Without the bytes of unknown fields.
      ASSIGN_OR_RETURN(const std::string encoded, kube::EncodeProtobuf(object));
      ASSIGN_OR_RETURN(kube::Object shown, kube::Decode(encoded));
      after = std::move(shown.json);
    }
    after["apiVersion"] = kube::At(live, "apiVersion");
    kube::HideSecrets(before, after);
    std::vector<kube::FieldChange> changes = kube::Compare(before, after);
    std::erase_if(changes, [](const kube::FieldChange& change) {
      return change.InStatus() || change.before.value_or("null") == change.after.value_or("null");
    });
    if (changes.empty()) return true;

    state.item.action = Action::kRevert;
    state.item.detail = kube::Summary(changes);
    state.item.diff = kube::UnifiedDiff(before, after);
    if (options_.dry_run) return true;
    ASSIGN_OR_RETURN(const Response response,
                     cluster_.Replace(Target::Of(step), object, step.protobuf));
    if (response.status == 409 || response.status == 404) return false;
    if (!response.ok()) return Refusal(response, object);
    return true;
  }

  // An owner that is gone for good is left out, or the garbage collector would delete the object.
  absl::StatusOr<Owners> CurrentOwners(const Step& step, StepState& state) {
    Owners owners;
    for (Json reference : kube::ListAt(step.object, "metadata.ownerReferences")) {
      const auto owner = plan_.owners.find(kube::TextAt(reference, "uid"));
      std::string uid;
      if (owner != plan_.owners.end() && index_.contains(owner->second) &&
          plan_.steps[index_.at(owner->second)].role == Step::Role::kSelected) {
        uid = LiveUid(owner->second);
        owners.complete = owners.complete && !uid.empty();
        if (uid.empty()) continue;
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

  std::string LiveUid(const kube::ObjectKey& key) {
    const std::lock_guard lock(mutex_);
    const auto found = live_uids_.find(key);
    return found == live_uids_.end() ? "" : found->second;
  }

  // A dependent that the garbage collector has not reached yet still names its deleted owner.
  Owners AdoptedOwners(const Json& live) {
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
  absl::StatusOr<bool> FollowUp(const Step& step, const Json& live, StepState& state) {
    const bool pending = IsPending(step, live);
    if (pending && HasCustomStatus(step) && kube::At(live, "status").empty()) {
      ASSIGN_OR_RETURN(
          const Response response,
          cluster_.Patch(Target::Of(step), live, {{"status", step.object["status"]}}, "/status"));
      if (response.status == 409) return false;
      if (response.ok()) return Link(step, response.body, state);
      state.warnings.insert(fmt::format("{} is restored without its status: {}",
                                        kube::DisplayName(step.key),
                                        base::Message(Refusal(response))));
    }
    return Link(step, live, state);
  }

  absl::StatusOr<bool> Link(const Step& step, const Json& live, StepState& state) {
    Json metadata;
    Owners owners = AdoptedOwners(live);
    if (IsPending(step, live)) {
      ASSIGN_OR_RETURN(const Owners planned, CurrentOwners(step, state));
      for (const Json& reference : planned.references) {
        const bool listed = std::any_of(
            owners.references.begin(), owners.references.end(),
            [&](const Json& other) { return kube::At(other, "uid") == reference["uid"]; });
        if (!listed) owners.references.push_back(reference);
      }
      owners.complete = planned.complete;
      if (owners.complete) metadata["annotations"][kPendingAnnotation] = nullptr;
    }
    state.revisit = state.revisit || !owners.complete;
    if (!owners.complete) return true;

    if (owners.references != kube::ListAt(live, "metadata.ownerReferences")) {
      metadata["ownerReferences"] = std::move(owners.references);
    }
    if (Json managers = OriginalManagers(step, live); !managers.is_null()) {
      metadata["managedFields"] = std::move(managers);
    }
    if (metadata.is_null()) return true;
    return Patched(step, live, {{"metadata", std::move(metadata)}});
  }

  absl::StatusOr<bool> Patched(const Step& step, const Json& live, Json patch) {
    ASSIGN_OR_RETURN(const Response response,
                     cluster_.Patch(Target::Of(step), live, std::move(patch)));
    if (response.status == 409 || response.status == 404) return false;
    if (response.ok()) return true;
    return base::Annotate(Refusal(response, step.object), "created, but not completed");
  }

  const Plan& plan_;
  const ExecuteOptions& options_;
  Cluster cluster_;
  std::map<kube::ObjectKey, size_t> index_;  // into the plan's steps and states_
  std::vector<StepState> states_;

  std::mutex mutex_;
  std::map<kube::ObjectKey, std::string> live_uids_;  // guarded by mutex_
};

}  // namespace

absl::StatusOr<Json> LiveObject(Api& api, const Step& step) {
  const ExecuteOptions options;
  return Cluster(api, options).Get(Target::Of(step));
}

absl::StatusOr<std::string> ClusterUid(Api& api) {
  const ExecuteOptions options;
  ASSIGN_OR_RETURN(
      const Json live,
      Cluster(api, options).Get({{.resource = "namespaces", .name = "kube-system"}, "v1"}));
  return kube::TextAt(live, "metadata.uid");
}

Report Execute(const Plan& plan, Api& api, const ExecuteOptions& options) {
  return Execution(plan, api, options).Run();
}

}  // namespace undelete
