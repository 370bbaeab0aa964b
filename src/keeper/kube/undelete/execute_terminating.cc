#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <thread>

#include "base/status.h"
#include "base/time_text.h"
#include "undelete/execution.h"
#include "undelete/rules.h"

namespace undelete {
namespace {

constexpr auto kSweepPause = std::chrono::seconds(2);
// How long after its grace period a pod's node counts as lost.
constexpr auto kOverdueAfter = std::chrono::seconds(30);
// For a pass of the namespace controller to end, which would empty the new namespace.
constexpr auto kLastPassWait = std::chrono::seconds(10);
constexpr size_t kHoldersNamedMax = 3;

bool IsOverduePod(const kube::ObjectKey& key, const Json& live) {
  const auto due = base::ParseRfc3339(kube::TextAt(live, "metadata.deletionTimestamp"));
  return IsPod(key) && due.has_value() &&
         kube::At(live, "metadata.deletionGracePeriodSeconds") != 0 &&
         *due + kOverdueAfter < std::chrono::system_clock::now().time_since_epoch();
}

// By these the garbage collector spares dependents, and the API server empties a CRD.
bool MustStay(const Json& finalizer) {
  return finalizer == "orphan" || finalizer == "customresourcecleanup.apiextensions.k8s.io";
}

// Without those that must stay.
std::vector<std::string> FinalizersOf(const Json& live) {
  std::vector<std::string> names;
  for (const Json& name : kube::ListAt(live, "metadata.finalizers")) {
    if (name.is_string() && !MustStay(name)) names.push_back(name.get<std::string>());
  }
  return names;
}

// Empty if nothing holds it.
std::string HoldOf(const kube::ObjectKey& key, const Json& live) {
  std::vector<std::string> holds;
  for (const std::string& name : FinalizersOf(live)) holds.push_back("finalizer " + name);
  if (IsOverduePod(key, live)) holds.push_back("node " + kube::TextAt(live, "spec.nodeName"));
  return fmt::format("{}", fmt::join(holds, ", "));
}

// What the namespace controller has found.
const Json& ConditionOf(const Json& name_space, const char* type) {
  static const Json none;
  for (const Json& condition : kube::ListAt(name_space, "status.conditions")) {
    if (kube::At(condition, "type") == type) return condition;
  }
  return none;
}

}  // namespace

absl::StatusOr<Json> Execution::Settled(const Target& target) {
  ASSIGN_OR_RETURN(Json live, cluster_.Get(target));
  while (IsTerminating(live)) {
    if (!may_release_) RETURN_IF_ERROR(CheckCanGo(target, live));
    const Deadline deadline = BeginWaiting(target, live);
    if (may_release_) RETURN_IF_ERROR(Release(target, live));
    if (options_.dry_run) return Json();
    ASSIGN_OR_RETURN(live, cluster_.Await(target, std::min(deadline, After(kSweepPause)),
                                          [](const Json& now) { return !IsTerminating(now); }));
    if (IsTerminating(live) && std::chrono::steady_clock::now() >= deadline) {
      return absl::DeadlineExceededError(
          fmt::format("still terminating{}; raise --wait{}", WhatHolds(target, live),
                      options_.unstick ? "" : ", or add --unstick to let it go and restore it"));
    }
  }
  return live;
}

// A StatefulSet needs the names of its pods, and a new Job does not adopt those of the old one.
absl::Status Execution::CheckFormerPods(const Step& step, StepState& state) {
  if (IsFresh(NamespaceOf(step.key), step)) return absl::OkStatus();
  for (const kube::ObjectKey& key : step.former_pods) {
    const absl::StatusOr<Json> pod = cluster_.Get({key, "v1"});
    // Whoever may not read pods can still restore their workload.
    if (IsDenial(pod.status())) break;
    RETURN_IF_ERROR(pod.status());
    if (IsJob(step.key)) {
      if (pod->is_null() || IsTerminating(*pod) || !ControllerOf(*pod).is_null()) continue;
      state.warnings.insert(fmt::format("{} outlived {}, which does its work again",
                                        kube::DisplayName(key), kube::DisplayName(step.key)));
    } else if (IsTerminating(*pod) && may_release_) {
      RETURN_IF_ERROR(Settled({key, "v1"}).status());
    } else if (IsTerminating(*pod)) {
      state.warnings.insert(fmt::format(
          "{} is still terminating{}, and {} lacks that pod until it is gone; --unstick lets it go",
          kube::DisplayName(key), WhatHolds({key, "v1"}, *pod), kube::DisplayName(step.key)));
    }
  }
  return absl::OkStatus();
}

// A volume goes only after its claim, and then with its data.
absl::Status Execution::CheckCanGo(const Target& target, const Json& live) {
  const kube::ObjectKey claim = ClaimOfVolume(live);
  if (!IsVolume(target.key) || claim.name.empty()) return absl::OkStatus();
  ASSIGN_OR_RETURN(const Json live_claim, cluster_.Get({claim, "v1"}));
  if (live_claim.is_null() || IsTerminating(live_claim) ||
      kube::At(live_claim, "metadata.uid") != kube::At(live, "spec.claimRef.uid")) {
    return absl::OkStatus();
  }
  return absl::FailedPreconditionError(fmt::format(
      "still terminating, for as long as {} uses it. Do not delete that claim{}; --unstick makes "
      "it a normal bound volume again",
      kube::DisplayName(claim), IsRetained(live) ? "" : ", or the data is deleted too"));
}

Deadline Execution::BeginWaiting(const Target& target, const Json& live) {
  bool is_news = false;
  Deadline deadline;
  {
    const base::MutexLock lock(mutex_);
    is_news = awaited_.insert(target.key).second && awaited_.size() <= kHoldersNamedMax;
    if (!wait_until_.has_value()) wait_until_ = After(options_.wait);
    deadline = *wait_until_;
  }
  if (!is_news || (may_release_ && options_.dry_run)) return deadline;
  const std::string holds = WhatHolds(target, live);
  const std::string line =
      fmt::format("{} is still terminating (since {}){}; {}{}", kube::DisplayName(target.key),
                  kube::TextAt(live, "metadata.deletionTimestamp"), holds,
                  options_.dry_run ? "--yes waits until it is gone" : "waiting",
                  holds.empty() || options_.unstick ? "" : ", unless --unstick is added");
  if (options_.dry_run && !holds.empty()) {
    Warn(line);
  } else {
    Note(line);
  }
  return deadline;
}

bool Execution::WasTerminating(const kube::ObjectKey& key) {
  const base::MutexLock lock(mutex_);
  return awaited_.contains(key);
}

// What is left of a namespace's objects, or of a CRD's.
absl::StatusOr<std::vector<Execution::Holder>> Execution::ContentsOf(const Target& target,
                                                                     const Json& live) {
  std::vector<Target> collections;
  if (target.key.IsNamespace() && has_admission_) {
    ASSIGN_OR_RETURN(collections, cluster_.CollectionsIn(target.key.name));
  } else if (target.key.IsCrd() && has_admission_) {
    const std::string group = kube::TextAt(live, "spec.group");
    for (const Json& version : kube::ListAt(live, "spec.versions")) {
      if (kube::At(version, "served") != true) continue;
      collections = {Target{{.group = group, .resource = kube::TextAt(live, "spec.names.plural")},
                            group + "/" + kube::TextAt(version, "name")}};
      // Any other needs the conversion webhook.
      if (kube::At(version, "storage") == true) break;
    }
  }
  std::vector<Holder> contents;
  for (const Target& collection : collections) {
    ASSIGN_OR_RETURN(std::vector<Json> objects, cluster_.List(collection));
    for (Json& object : objects) {
      Target one = collection;
      one.key.ns = kube::TextAt(object, "metadata.namespace");
      one.key.name = kube::TextAt(object, "metadata.name");
      contents.push_back({std::move(one), std::move(object)});
    }
  }
  return contents;
}

// ", held by ...", or empty if that is not known.
std::string Execution::WhatHolds(const Target& target, const Json& live) {
  std::vector<std::string> holds;
  // Whoever may not list them gets the namespace controller's summary.
  for (const Holder& holder : ContentsOf(target, live).value_or(std::vector<Holder>())) {
    const std::string hold = HoldOf(holder.target.key, holder.live);
    if (!hold.empty())
      holds.push_back(fmt::format("{} ({})", kube::DisplayName(holder.target.key), hold));
  }
  const bool named = !holds.empty();
  if (const size_t count = holds.size(); count > kHoldersNamedMax) {
    holds.resize(kHoldersNamedMax);
    holds.push_back(fmt::format("{} more", count - kHoldersNamedMax));
  }
  for (const Json& condition : kube::ListAt(live, "status.conditions")) {
    const std::string type = kube::TextAt(condition, "type");
    const bool telling = target.key.IsNamespace()
                             ? !(named && type.ends_with("Remaining"))
                             : target.key.IsCrd() && !named && type == "Terminating";
    if (telling && kube::At(condition, "status") == "True") {
      holds.push_back(fmt::format("\"{}\"", kube::TextAt(condition, "message")));
    }
  }
  for (const Json& name : kube::ListAt(live, "spec.finalizers")) {
    if (target.key.IsNamespace() && name.is_string() && name != "kubernetes") {
      holds.push_back("finalizer " + name.get<std::string>());
    }
  }
  if (std::string own = HoldOf(target.key, live); !own.empty()) holds.push_back(std::move(own));
  return holds.empty() ? "" : fmt::format(", held by {}", fmt::join(holds, ", "));
}

// One sweep; the caller repeats it until the object is gone.
absl::Status Execution::Release(const Target& target, const Json& live) {
  ASSIGN_OR_RETURN(std::vector<Holder> holders, ContentsOf(target, live));
  const bool container = target.key.IsNamespace() || target.key.IsCrd();
  // A dry run also says what happens once it is empty.
  const bool emptied = holders.empty() || options_.dry_run;
  if (emptied) holders.push_back({target, live});
  // Also those of claims that the plan does not have: letting a pod go frees its claim.
  for (const Holder& holder : holders) {
    if (IsVolume(holder.target.key)) RETURN_IF_ERROR(Retain(holder.target.key.name));
    if (IsClaim(holder.target.key))
      RETURN_IF_ERROR(Retain(kube::TextAt(holder.live, "spec.volumeName")));
    if (!IsPod(holder.target.key) || container) continue;
    for (const Json& volume : kube::ListAt(holder.live, "spec.volumes")) {
      const std::string claim = kube::TextAt(volume, "persistentVolumeClaim.claimName");
      if (claim.empty()) continue;
      ASSIGN_OR_RETURN(const Json used,
                       cluster_.Get({{"", "persistentvolumeclaims", target.key.ns, claim}, "v1"}));
      if (IsTerminating(used)) RETURN_IF_ERROR(Retain(kube::TextAt(used, "spec.volumeName")));
    }
  }
  for (const Holder& holder : holders) {
    const kube::ObjectKey& key = holder.target.key;
    const auto step = index_.find(key);
    const bool owns = CrdOf(key).has_value() ||
                      (step != index_.end() && plan_.steps[step->second].has_dependents);
    RETURN_IF_ERROR(
        base::Annotate(ReleaseOne(holder, owns && !target.key.IsNamespace() && !IsPod(key)),
                       "cannot release " + kube::DisplayName(key)));
  }
  return emptied && target.key.IsNamespace() ? ReleaseEmptyNamespace(target, live)
                                             : absl::OkStatus();
}

// With `orphan`, its dependents stay. A conflict is left to the next sweep.
absl::Status Execution::ReleaseOne(const Holder& holder, bool orphan) {
  const kube::ObjectKey& key = holder.target.key;
  std::string hold = HoldOf(key, holder.live);
  if (const std::string node = kube::TextAt(holder.live, "spec.nodeName");
      options_.dry_run && hold.empty() && IsPod(key) && IsTerminating(holder.live) &&
      !node.empty()) {
    hold = fmt::format("node {}, if that does not end it in time", node);
  }
  if (hold.empty() || !(options_.dry_run || IsTerminating(holder.live))) return absl::OkStatus();
  AddItem({.key = key, .action = Action::kRelease, .detail = "goes without waiting for " + hold});
  if (options_.dry_run) return absl::OkStatus();

  Json live = holder.live;
  const std::string uid = kube::TextAt(live, "metadata.uid");
  if (const bool overdue = IsOverduePod(key, live); overdue || orphan) {
    ASSIGN_OR_RETURN(
        const Response response,
        cluster_.DeleteObject(holder.target, uid, {.orphan = orphan, .at_once = overdue}));
    if (!response.ok()) return IsStale(response) ? absl::OkStatus() : Refusal(response);
    ASSIGN_OR_RETURN(live, cluster_.Get(holder.target));
    if (kube::TextAt(live, "metadata.uid") != uid) return absl::OkStatus();
  }
  if (FinalizersOf(live).empty()) return absl::OkStatus();
  Json remaining = Json::array();
  for (const Json& name : kube::ListAt(live, "metadata.finalizers")) {
    if (MustStay(name)) remaining.push_back(name);
  }
  ASSIGN_OR_RETURN(
      const Response response,
      cluster_.Patch(holder.target, live, {{"metadata", {{"finalizers", std::move(remaining)}}}}));
  return response.ok() || IsStale(response) ? absl::OkStatus() : Refusal(response);
}

// An API group that is down keeps the controller from ever finishing, and so does a finalizer of
// somebody else's in the spec.
absl::Status Execution::ReleaseEmptyNamespace(const Target& target, const Json& live) {
  const Json& finalizers = kube::ListAt(live, "spec.finalizers");
  const auto own = std::count(finalizers.begin(), finalizers.end(), Json("kubernetes"));
  const bool controller_done = own == 0 || (options_.dry_run && std::ssize(finalizers) > own);
  const Json& discovery = ConditionOf(live, "NamespaceDeletionDiscoveryFailure");
  if (finalizers.empty() || !(controller_done || kube::At(discovery, "status") == "True")) {
    return absl::OkStatus();
  }
  AddItem({.key = target.key,
           .action = Action::kRelease,
           .detail = controller_done ? "goes without waiting for the finalizers in its spec"
                                     : "goes without waiting for the API groups that are down"});
  if (options_.dry_run) return absl::OkStatus();
  ASSIGN_OR_RETURN(const Response response, cluster_.Finalize(live));
  if (!response.ok()) return IsStale(response) ? absl::OkStatus() : Refusal(response);
  if (!controller_done) std::this_thread::sleep_for(kLastPassWait);
  return absl::OkStatus();
}

}  // namespace undelete
