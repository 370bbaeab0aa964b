#include "membership_faults.h"

#include <algorithm>
#include <iterator>

#include "base/log.h"
#include "catalog/breaks.h"
#include "ops/backup.h"
#include "ops/point.h"

namespace keeper_sim {

bool RemoveMember(Scene& s) {
  return s.world.site.cluster.Remove(s.random.Below(ModelCluster::kMembers));
}

bool WipeFirstMember(Scene& s) {
  ModelCluster& cluster = s.world.site.cluster;
  if (!s.checker.StoresKnowTheOtherMembers() || !cluster.WipeFirstMember()) return false;
  if (s.random.OneIn(2)) cluster.Remove(0);
  // The API server on its host goes on writing.
  for (uint64_t left = s.random.OneIn(2) ? s.random.Below(40) : 0; left > 0; --left) {
    cluster.At(0).Write();
  }
  // After a power failure it may be the first to come back.
  if (s.random.OneIn(3)) {
    for (size_t host = 1; host < ModelCluster::kMembers; ++host) {
      cluster.SetCondition(host, Condition::kDown);
    }
  }
  return true;
}

bool Rehearse(Scene& s) {
  if (s.checker.points().empty()) return false;
  const auto& [point, timeline] = *s.checker.points().rbegin();
  const ops::Context context = s.world.recovery.context();
  const auto backups = ops::OpenBackups(context);
  if (!backups.ok()) return false;
  const auto found = ops::FindPoint(context, *backups, point.revision, timeline);
  if (!found.ok()) return false;

  const restore::Plan plan = ops::PlanFor(context, *backups, *found);
  const uint64_t id = s.random.Next();
  ModelCluster& copy = s.world.site.cluster.MakeCopy(point.era, point.revision, plan.safe_revision,
                                                     id, catalog::RestoreMark(id, plan.replaces));
  copy.Write();
  const auto result = ops::Backup(s.world.RehearsalMachine(copy)->context(), {});
  LOG_DEBUG("the copy's backup ended", {"status", result.ok() ? result->outcome : result.status()});
  return true;
}

bool ToggleExpiringKeys(Scene& s) {
  s.world.site.cluster.ToggleExpiringKeys();
  return s.world.site.cluster.HasQuorum();
}

void ReplaceMissingMember(Scene& s, size_t host) {
  ModelCluster& cluster = s.world.site.cluster;
  if (cluster.member(host).condition == Condition::kWiped) {
    cluster.Remove(host);
  } else {
    cluster.AddLearner(host);
  }
}

}  // namespace keeper_sim
