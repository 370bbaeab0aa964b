#include "service/deletion_alarm.h"

#include <chrono>

#include "base/log.h"

namespace service {

DeletionAlarm::DeletionAlarm(repository::Environment env, const config::Config& config,
                             const config::Cluster& cluster, base::Metrics& metrics)
    : cluster_(cluster.name),
      watch_(std::make_shared<changes::DeletionWatch>(
          env.files, changes::AlarmsPath(config.state_dir, cluster.name),
          cluster.mass_deletion_objects)) {
  // A 0 would claim that nothing was deleted.
  if (!cluster.policy.archive() || cluster.mass_deletion_objects == 0) return;
  const base::MetricLabels labels = {{"cluster", cluster.name}};
  auto& objects = metrics.Gauge("engram_keeper_mass_deletion_objects",
                                "Objects lost in mass deletions of the last hour.", labels);
  auto& last = metrics.Gauge("engram_keeper_mass_deletion_timestamp_seconds",
                             "When the last mass deletion ended; 0: there was none.", labels);
  metrics.OnScrape([&objects, &last, &clock = env.clock, watch = watch_] {
    uint64_t count = 0;
    catalog::Time ended{0};
    for (const changes::MassDeletion& alarm : watch->alarms()) {
      ended = alarm.ended;
      if (std::chrono::abs(clock.Wall() - ended) < changes::kAlarmFiresFor) count += alarm.objects;
    }
    objects.Set(static_cast<double>(count));
    last.Set(std::chrono::duration<double>(ended).count());
  });
}

agent::RevisionObserver DeletionAlarm::Observer() const {
  return [watch = watch_](const catalog::Timeline& timeline, const capture::WholeRevision& whole) {
    watch->OnRevision(timeline, whole.view);
  };
}

agent::Job DeletionAlarm::SaveJob() const {
  const auto save = [watch = watch_, cluster = cluster_]() -> base::Duration {
    const absl::Status saved = watch->Flush();
    if (saved.ok()) return std::chrono::seconds(1);
    LOG_ERROR("cannot save the mass-deletion alarm", {"cluster", cluster}, {"error", saved});
    return std::chrono::seconds(30);
  };
  return {.step = save, .on_stop = save};
}

}  // namespace service
