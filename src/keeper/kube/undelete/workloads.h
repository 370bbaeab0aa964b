// What it takes for a restored workload to run what it ran before. Internal to this folder; pure
// functions, thread-safe.
//
// A controller makes pods from its workload's newest template only. Whatever else was running, as
// in a paused or stuck rollout, is restored before the workload and without an owner, and the
// controller adopts it. See docs/decisions/0050-workloads-adopt-their-parts.md.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "undelete/plan.h"

namespace undelete {

// Deployments, and the kinds that keep a number of pods running.
bool IsWorkload(const kube::ObjectKey& key);
bool IsReadyPod(const Json& pod);
int64_t PartitionOf(const Json& set);
// The revision of a StatefulSet's or DaemonSet's pod; else its images of the template's containers.
std::string VersionOfPod(const Json& pod, const Json& workload);

// A workload that controls pods, with what it controlled. All are as stored.
struct Family {
  std::vector<const Json*> revisions;
  std::vector<const Json*> pods;
};
// Whether some pods differ from those that the controller would make.
bool RunsOtherVersions(const Step& workload, const Family& family);
bool LacksPods(const Step& workload, const Family& family);
// Sets the status, the caveats and the like. `with_pods`: its pods are among its parts.
void PlanWorkload(const Family& family, bool with_pods, Step* workload);
void PlanDeployment(const std::vector<const Json*>& replica_sets, Step* deployment);
// Whether the planned workload gets the pods that it had from its template alone.
bool RunsItsTemplate(const Step& workload);
// Whether it ran one version, `live` has rolled out another since, and its pause or partition would
// keep that running.
bool MustRollBack(const Step& workload, const Json& live);

// The part of a Job's status that says which work is done; null if none is. The controller counts a
// pod a moment after it has ended, so `pods` may add to it.
Json JobProgress(const Json& job, const std::vector<const Json*>& pods);
// Sets the status and the caveat of a Job that had not finished.
void PlanJob(const Json& progress, Step* job);
bool HasAllCompletions(const Json& job, const Json& progress);

// Whether more was in use than the ResourceQuota allows, because it came or shrank later.
bool IsExceeded(const Json& quota);

}  // namespace undelete
