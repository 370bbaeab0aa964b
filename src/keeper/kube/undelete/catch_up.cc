#include "undelete/catch_up.h"

#include <algorithm>

#include "kube/metadata.h"
#include "undelete/rules.h"
#include "undelete/workloads.h"

namespace undelete {
namespace {

bool RunsToAnEnd(const Step& step) {
  return IsJob(step.key) || (IsPod(step.key) && step.workloads.empty());
}

bool MayBeReclaimed(const Step& step) { return IsVolume(step.key) && !IsRetained(step.object); }

class Follower {
 public:
  Follower(const Histories& histories, const Reader& read) : histories_(histories), read_(read) {}

  // The revision at which it or a namesake finished; 0 if none did. Else a Job gets its progress.
  int64_t FollowRun(Step& step) const {
    for (const Version& version : Later(step)) {
      const auto object = read_(step.key, version, {});
      // A pod that is deleted is killed.
      if (!object.ok() || IsTerminating(object->json)) continue;
      const Json& json = object->json;
      // So are a Job's pods with their namespace, which counts as their failure.
      const bool blameless = IsJob(step.key) && InTerminatingNamespace(step, version.revision);
      const bool succeeded =
          HasCondition(json, "Complete") || HasCondition(json, "SuccessCriteriaMet");
      if (blameless ? succeeded : HasFinished(step.key, json)) return version.revision;
      if (!IsJob(step.key) || kube::At(json, "metadata.uid") != step.uid) continue;

      Json progress = JobProgress(json, {});
      if (HasAllCompletions(json, progress)) return version.revision;
      if (kube::NumberAt(progress, "succeeded") <= kube::NumberAt(step.status, "succeeded"))
        continue;
      for (const char* field : {"failed", "failedIndexes"}) {
        if (blameless) progress.erase(field);
        if (blameless && step.status.contains(field)) progress[field] = step.status[field];
      }
      PlanJob(progress, &step);
    }
    return 0;
  }

  // Whether the volume, and each namesake, had the policy Retain when it was removed.
  bool WasRetained(const Step& step) const {
    bool retained = false, removed = false;
    for (const Version& version : HistoryOf(step.key)) {
      if (version.removed > step.written) {
        if (!retained) return false;
        removed = true;
      } else if (version.removed == 0) {
        const auto volume = read_(step.key, version, {});
        retained = volume.ok() && IsRetained(volume->json);
      }
    }
    return removed;
  }

 private:
  const std::vector<Version>& HistoryOf(const kube::ObjectKey& key) const {
    static const std::vector<Version> none;
    const auto found = histories_.find(key);
    return found == histories_.end() ? none : found->second;
  }

  std::vector<Version> Later(const Step& step) const {
    std::vector<Version> later;
    std::ranges::copy_if(HistoryOf(step.key), std::back_inserter(later),
                         [&](const Version& version) { return version.revision > step.written; });
    return later;
  }

  bool InTerminatingNamespace(const Step& step, int64_t revision) const {
    const kube::ObjectKey space = NamespaceOf(step.key).value_or(kube::ObjectKey());
    const Version* last = nullptr;
    for (const Version& version : HistoryOf(space)) {
      if (version.removed == 0 && version.revision < revision) last = &version;
    }
    return last != nullptr && IsTerminating(read_, space, *last);
  }

  const Histories& histories_;
  const Reader& read_;
};

}  // namespace

std::set<kube::ObjectKey> KeysToFollow(const Plan& plan) {
  std::set<kube::ObjectKey> keys;
  for (const Step& step : plan.steps) {
    if (RunsToAnEnd(step) || MayBeReclaimed(step)) keys.insert(step.key);
    if (const auto space = NamespaceOf(step.key); space && IsJob(step.key)) keys.insert(*space);
  }
  return keys;
}

void CatchUp(const Histories& histories, const Reader& read, Plan* plan) {
  const Follower follower(histories, read);
  std::vector<Step> remaining;
  for (Step& step : plan->steps) {
    if (MayBeReclaimed(step)) step.retained = follower.WasRetained(step);
    if (RunsToAnEnd(step)) step.finished = follower.FollowRun(step);
    // The settings of one that is still there can be reverted.
    if (step.finished == 0 || (step.revert && step.named)) {
      remaining.push_back(std::move(step));
    } else {
      plan->left_out.items.push_back(FinishedItem(step));
    }
  }
  plan->steps = std::move(remaining);
}

}  // namespace undelete
