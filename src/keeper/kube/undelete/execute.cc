#include "undelete/execute.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <thread>

#include "base/status.h"
#include "undelete/execution.h"
#include "undelete/follow_up.h"
#include "undelete/rules.h"

namespace undelete {
namespace {

constexpr auto kRoundPause = std::chrono::seconds(1);

bool MayPass(const StepState& state) { return IsPassingRefusal(base::Message(state.failure)); }

}  // namespace

absl::Status UntilDone(absl::FunctionRef<absl::StatusOr<bool>()> attempt) {
  for (int i = 0; i < kAttemptsMax; ++i) {
    ASSIGN_OR_RETURN(const bool done, attempt());
    if (done) return absl::OkStatus();
  }
  return absl::AbortedError("it keeps being changed by somebody else; run again");
}

Execution::Execution(const Plan& plan, Api& api, const ExecuteOptions& options)
    : plan_(plan), options_(options), cluster_(api), states_(plan.steps.size()) {
  for (size_t i = 0; i < plan.steps.size(); ++i) {
    index_[plan.steps[i].key] = i;
    states_[i].item = {.key = plan.steps[i].key, .action = Action::kKeep};
  }
}

Report Execution::Run() && {
  // An outage is reported by the steps that it stops.
  has_admission_ = cluster_.HasAdmission().value_or(false);
  if (options_.dry_run) Webhooks();
  // First, because waiting for a terminating namespace or claim lets the data go.
  if (options_.unstick) {
    SecureVolumes();
  } else {
    ForEachStep([&](const Step& step, StepState& state) {
      WarnOfImminentReclaim(step, state);
      return absl::OkStatus();
    });
  }
  RestoreAll();
  if (!options_.dry_run) {
    ForEachStep([&](const Step& step, StepState& state) { return RestorePolicy(step, state); });
  }
  Prune();
  return MakeReport();
}

// Steps that have failed are left out.
void Execution::ForEachStep(absl::FunctionRef<absl::Status(const Step&, StepState&)> work) {
  const std::vector<Step>& steps = plan_.steps;
  for (size_t begin = 0, end = 0; begin < steps.size(); begin = end) {
    while (end < steps.size() && steps[end].wave == steps[begin].wave) ++end;
    std::atomic<size_t> next = begin;
    std::vector<std::jthread> workers(std::min(options_.threads, end - begin));
    for (std::jthread& worker : workers) {
      worker = std::jthread([&] {
        for (size_t i = next++; i < end; i = next++) {
          if (states_[i].failure.ok()) states_[i].failure = work(steps[i], states_[i]);
        }
      });
    }
  }
}

// A webhook's server may be among the later steps, so a step that needs it waits for another round
// instead of holding up its wave.
void Execution::RestoreAll() {
  const auto restore = [&](const Step& step, StepState& state) {
    return !state.visited || state.revisit ? Restore(step, state) : absl::OkStatus();
  };
  auto fewest = std::ssize(states_) + 1;
  Deadline deadline;
  for (bool first = true;; first = false) {
    ForEachStep(restore);
    if (RevisitPartsOfVacated()) ForEachStep(restore);
    // Now that all owners and claims exist.
    if (!options_.dry_run) ForEachStep(restore);

    const bool deadlocked = first && NameWebhooksInTheWay();
    const auto waiting = std::ranges::count_if(states_, MayPass);
    if (waiting < fewest) deadline = After(options_.retry_for);
    fewest = std::min(fewest, waiting);
    if (waiting == 0 || options_.dry_run || deadlocked || After(kRoundPause) > deadline) break;

    if (first) {
      Note(fmt::format("{}; retrying",
                       base::Message(std::ranges::find_if(states_, MayPass)->failure)));
    }
    std::this_thread::sleep_for(kRoundPause);
    for (StepState& state : states_) {
      if (!MayPass(state) && !state.item.consequence) continue;
      state.failure = absl::OkStatus();
      state.item.consequence = false;
      state.revisit = true;
    }
  }
  ExplainWebhookFailures();
}

const StepState* Execution::StateOf(const std::optional<kube::ObjectKey>& key,
                                    const Step& step) const {
  const auto found = key.has_value() ? index_.find(*key) : index_.end();
  const bool readable = found != index_.end() && plan_.steps[found->second].wave != step.wave;
  return readable ? &states_[found->second] : nullptr;
}

bool Execution::IsFresh(const std::optional<kube::ObjectKey>& key, const Step& step) const {
  const StepState* state = StateOf(key, step);
  return state != nullptr && state->fresh;
}

absl::Status Execution::Require(const std::optional<kube::ObjectKey>& key, const Step& step,
                                StepState& state) const {
  const StepState* needed = StateOf(key, step);
  if (needed == nullptr || needed->failure.ok()) return absl::OkStatus();
  if (absl::IsUnavailable(needed->failure)) return needed->failure;
  state.item.consequence = true;
  const bool optional = !key->IsNamespace() && !key->IsCrd();
  return base::MakeStatus(needed->failure.code(), "needs {}{}", kube::DisplayName(*key),
                          optional ? ", unless that is left out with --exclude" : "");
}

absl::Status Execution::Restore(const Step& step, StepState& state) {
  const bool first_visit = !std::exchange(state.visited, true);
  state.revisit = false;
  bool known_missing = false;
  for (const auto& key : {NamespaceOf(step.key), CrdOf(step.key)}) {
    RETURN_IF_ERROR(Require(key, step, state));
    known_missing = known_missing || (first_visit && IsFresh(key, step));
  }

  Json object = step.object;
  absl::Status restored = UntilDone([&]() -> absl::StatusOr<bool> {
    if (std::exchange(known_missing, false)) return Attempt(step, Json(), object, state);
    const absl::StatusOr<Json> live = Settled(Target::Of(step));
    // Whoever may write to a namespace need not be allowed to read it, or the CRDs.
    const bool hidden = absl::IsFailedPrecondition(live.status()) && !WasTerminating(step.key);
    if (hidden && step.role == Step::Role::kPrerequisite) return true;
    RETURN_IF_ERROR(live.status());
    if (kube::At(*live, "metadata.uid") != step.uid) RETURN_IF_ERROR(CheckFormerPods(step, state));
    return Attempt(step, *live, object, state);
  });
  // The roles `admin` and `edit` do not cover ControllerRevisions.
  if (!step.dispensable || state.fresh || !IsDenial(restored)) return restored;
  state.item = {.key = step.key,
                .action = Action::kSkip,
                .detail = "the user may not restore it, so `kubectl rollout undo` will lack it"};
  return absl::OkStatus();
}

absl::StatusOr<bool> Execution::Attempt(const Step& step, const Json& live, Json& object,
                                        StepState& state) {
  if (IsVolume(step.key) && !(step.revert && !live.is_null() && !state.fresh)) {
    ASSIGN_OR_RETURN(const VolumeDecision decision, DecideOn(step, live, state));
    if (decision.action == Action::kSkip) return true;
    if (decision.action == Action::kRebind) return Rebind(step, live, decision, state);
    if (!decision.claim_ref.is_null()) object["spec"]["claimRef"] = decision.claim_ref;
    if (decision.hold) {
      HoldVolume(kube::TextAt(step.object, "spec.persistentVolumeReclaimPolicy"), object);
    }
  }
  if (live.is_null()) return Create(step, object, state);
  RETURN_IF_ERROR(NoteExisting(step, live, state));
  if (step.revert && !state.fresh && !IsPending(step, live))
    return Revert(step, live, object, state);

  const StepState* space = StateOf(NamespaceOf(step.key), step);
  if (step.key.Is("", "serviceaccounts") && step.key.name == "default" && space != nullptr &&
      space->replaced) {
    if (space->fresh) state.item.action = Action::kCreate;
    if (Json patch = DefaultAccountPatch(step, live); !patch.is_null()) {
      state.item.action = Action::kCreate;
      if (options_.dry_run) return true;
      Json patched = live;
      ASSIGN_OR_RETURN(const bool done, Patched(step, patched, std::move(patch)));
      if (!done) return false;
      return FollowUp(step, std::move(patched), state);
    }
  }
  WarnIfDifferent(step, live, state);
  if (options_.dry_run) return true;
  return FollowUp(step, live, state);
}

absl::Status Execution::NoteExisting(const Step& step, const Json& live, StepState& state) {
  const std::string uid = kube::TextAt(live, "metadata.uid");
  state.replaced = uid != step.uid;
  if (step.key.IsCrd()) cluster_.NoteCrd(live);
  if (step.key.IsCrd() && state.replaced && !options_.dry_run) {
    RETURN_IF_ERROR(cluster_.AwaitEstablished(Target::Of(step)));
  }
  const base::MutexLock lock(mutex_);
  live_uids_[step.key] = uid;
  return absl::OkStatus();
}

bool IsWriteDenied(const Response& response) {
  // A proxy that lets only reads through does not respond with a Status.
  return kube::At(response.body, "kind") == "Status"
             ? IsDenial(Refusal(response))
             : response.status == 403 || response.status == 405;
}

bool Execution::MayNotCheck(const Response& response) {
  if (!options_.dry_run || !IsWriteDenied(response)) return false;
  Warn(
      "the plan was not checked by the API server where the kubeconfig's user may not write; "
      "--yes needs that right");
  return true;
}

std::string Execution::LiveUid(const kube::ObjectKey& key) {
  const base::MutexLock lock(mutex_);
  const auto found = live_uids_.find(key);
  return found == live_uids_.end() ? "" : found->second;
}

void Execution::Note(const std::string& line) {
  const base::MutexLock lock(mutex_);
  if (options_.on_note) options_.on_note(line);
}

void Execution::Warn(std::string warning) {
  const base::MutexLock lock(mutex_);
  warnings_.insert(std::move(warning));
}

void Execution::AddItem(Item item) {
  const std::pair id(item.key, item.action);
  const base::MutexLock lock(mutex_);
  items_.emplace(id, std::move(item));
}

Report Execution::MakeReport() {
  Report report = plan_.left_out;
  for (size_t i = 0; i < states_.size(); ++i) {
    StepState& state = states_[i];
    Item& item = state.item;
    report.warnings.insert(report.warnings.end(), state.warnings.begin(), state.warnings.end());
    if (!state.failure.ok()) {
      item.action = Action::kFail;
      item.detail = base::Message(state.failure);
      item.error = state.failure.code();
    }
    const Step::Role role = plan_.steps[i].role;
    const bool untouched =
        item.action == Action::kKeep || (role == Step::Role::kPart && item.action == Action::kSkip);
    if (role == Step::Role::kSelected || !untouched) report.items.push_back(std::move(item));
  }
  const base::MutexLock lock(mutex_);
  for (auto& [id, item] : items_) report.items.push_back(std::move(item));
  report.warnings.insert(report.warnings.end(), warnings_.begin(), warnings_.end());
  return report;
}

absl::StatusOr<Json> LiveObject(Api& api, const Step& step) {
  return Cluster(api).Get(Target::Of(step));
}

absl::StatusOr<std::string> ClusterUid(Api& api) {
  ASSIGN_OR_RETURN(const Json live,
                   Cluster(api).Get({{.resource = "namespaces", .name = "kube-system"}, "v1"}));
  return kube::TextAt(live, "metadata.uid");
}

Report Execute(const Plan& plan, Api& api, const ExecuteOptions& options) {
  return Execution(plan, api, options).Run();
}

}  // namespace undelete
