#include "undelete/plan.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <set>
#include <utility>

#include "base/status.h"
#include "undelete/rules.h"

namespace undelete {
namespace {

// Owner chains longer than this are linked after creation instead of being ordered.
constexpr int kOwnerDepthMax = 50;
constexpr int kWavesPerRank = 1000;

constexpr const char* kMadeAgain = "made again by controllers";

std::vector<std::string> OwnerUids(const Json& object) {
  std::vector<std::string> uids;
  for (const Json& owner : kube::ListAt(object, "metadata.ownerReferences")) {
    uids.push_back(kube::TextAt(owner, "uid"));
  }
  return uids;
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
    const int rank = RankOf(step.key);
    step.wave = rank * kWavesPerRank;
    for (const std::string& uid : OwnerUids(step.object)) {
      const auto owner = by_uid_.find(uid);
      if (owner == by_uid_.end() || depth == kOwnerDepthMax) continue;
      Assign(*owner->second, depth + 1);
      if (HoldsData(step.key) && owner->second->wave / kWavesPerRank > rank) continue;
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
      if (MatchesSelector(root)) roots_.insert(root);
    }
    SelectWithDependents();
    for (const kube::ObjectKey& key : selected_) AddSelected(key);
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
    }
    for (const auto& [uid, keys] : owned_) {
      const auto owner = by_uid_.find(uid);
      if (owner == by_uid_.end()) continue;
      std::vector<kube::ObjectKey>& dependents = dependents_[owner->second];
      dependents.insert(dependents.end(), keys.begin(), keys.end());
    }
  }

  // One that cannot be read might match.
  bool MatchesSelector(const kube::ObjectKey& key) const {
    if (selection_.selector.empty()) return true;
    const auto object = read_(key, versions_.at(key), {.metadata_only = true});
    return !object.ok() || selection_.selector.Matches(object->json);
  }

  void SelectWithDependents() {
    selected_ = roots_;
    // A revert by name is about one object.
    if (selection_.revert && selection_.by_name) return;
    std::vector<kube::ObjectKey> pending(roots_.begin(), roots_.end());
    while (!pending.empty()) {
      const kube::ObjectKey parent = std::move(pending.back());
      pending.pop_back();
      const int64_t began = versions_.at(parent).deletion_began;
      for (const kube::ObjectKey& key : dependents_[parent]) {
        const int64_t own = versions_.at(key).deletion_began;
        const bool deleted_earlier = own != 0 && own < began;
        if (!deleted_earlier && selected_.insert(key).second) pending.push_back(key);
      }
    }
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
    Step step{.key = key,
              .role = role,
              .named = selection_.by_name && roots_.contains(key),
              .revert = selection_.revert && roots_.contains(key),
              .protobuf = !object->known_kind || !object->unknown_fields.empty(),
              .uid = kube::TextAt(object->json, "metadata.uid"),
              .original = std::move(object->json)};
    step.object = step.original;
    PrepareForCreation(key, step.object);
    return step;
  }

  // Empty if it is to be restored.
  std::string WhySkipped(const Step& step) const {
    const kube::ObjectKey& key = step.key;
    if (IsTerminating(step.original)) return "already being deleted before";
    if (HasFinished(key, step.original)) return "finished, and would run again";
    const Json& controller = ControllerOf(step.original);
    const bool has_controller = !controller.is_null();
    if (step.revert && step.named) return "";
    if (IsMadeByCluster(key, step.original) && (!step.named || has_controller)) return kMadeAgain;
    if (step.named) return "";

    if (key.Is("", "endpoints") && HasServiceWithSelector(key)) return kMadeAgain;
    if (key.Is("coordination.k8s.io", "leases") && key.ns.starts_with("kube-")) return kMadeAgain;
    // Controllers trim the history of owners that nobody deleted.
    const auto owner = by_uid_.find(kube::TextAt(controller, "uid"));
    const bool trimmed = has_controller &&
                         (key.Is("apps", "replicasets") || key.Is("batch", "jobs")) &&
                         (owner == by_uid_.end() || !selected_.contains(owner->second));
    return trimmed ? kMadeAgain : "";
  }

  bool HasServiceWithSelector(const kube::ObjectKey& endpoints) const {
    const auto service =
        versions_.find({.resource = "services", .ns = endpoints.ns, .name = endpoints.name});
    if (service == versions_.end()) return false;
    const auto object = read_(service->first, service->second, {});
    return object.ok() && !kube::At(object->json, "spec.selector").empty();
  }

  void AddSelected(const kube::ObjectKey& key) {
    std::optional<Step> step = Load(key, Step::Role::kSelected);
    if (!step.has_value()) return;
    std::string why = WhySkipped(*step);
    if (why.empty()) {
      steps_.emplace(key, *std::move(step));
    } else {
      plan_.left_out.items.push_back(
          {.key = key, .action = Action::kSkip, .detail = std::move(why)});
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
      if (selected_.contains(key) || !versions_.contains(key)) continue;
      if (std::optional<Step> step = Load(key, role)) steps_.emplace(key, *std::move(step));
    }
  }

  // What depends on the other steps.
  void Adjust(Step& step) {
    if (step.key.Is("batch", "jobs") && !step.revert) {
      plan_.left_out.warnings.push_back(
          fmt::format("{} had not finished: if it is created, it runs from the start",
                      kube::DisplayName(step.key)));
    }
    if (kube::At(step.object, "type") == "kubernetes.io/service-account-token") DropToken(step);
    if (const auto crd = CrdOf(step.key); crd.has_value() && steps_.contains(*crd)) {
      UseServedVersion(steps_.at(*crd).original, step.object);
    }
  }

  // A token names the UID of its service account, and its controller deletes it if that differs.
  void DropToken(Step& secret) {
    constexpr const char* kAccountUid = "kubernetes.io/service-account.uid";
    const Json& annotations = kube::At(secret.object, "metadata.annotations");
    if (!annotations.contains(kAccountUid)) return;
    const Json& uid = annotations[kAccountUid];
    const auto owner = uid.is_string() ? by_uid_.find(uid.get<std::string>()) : by_uid_.end();
    if (owner != by_uid_.end() && !selected_.contains(owner->second)) return;
    secret.object["metadata"]["annotations"].erase(kAccountUid);
    kube::EraseAt(secret.object, "data.token");
    plan_.left_out.warnings.push_back(fmt::format(
        "{} gets a new token: the old one was valid only for the deleted service account",
        kube::DisplayName(secret.key)));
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
  std::vector<kube::ObjectKey> unreadable_;
  std::set<kube::ObjectKey> roots_;
  std::set<kube::ObjectKey> selected_;
  std::map<kube::ObjectKey, Step> steps_;
  Plan plan_;
};

}  // namespace

const char* ActionName(Action action) {
  constexpr const char* kNames[] = {"create", "rebind", "revert", "keep", "skip", "fail"};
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
    if (IsVolume(step.key) && !step.named && !claim.name.empty() && !IsRetained(step.object)) {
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
    }
  }
  return report;
}

}  // namespace undelete
