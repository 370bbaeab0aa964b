#include "service/setup_job.h"

#include <chrono>

#include "base/log.h"
#include "repository/keys_in_force.h"
#include "repository/setup_records.h"

namespace service {

agent::Job SetupJob(repository::Environment env, const config::Config& config,
                    const config::Cluster& cluster, agent::ClusterAgent& agent,
                    const std::atomic<bool>& stopping) {
  const auto backups = repository::Repository::Of(env, config, cluster, {.cancelled = &stopping});
  return {.step = [backups, &agent, &stopping, failing = false]() mutable -> base::Duration {
    const std::string missed = repository::MissedMove(backups);
    agent.SetSetupProblem(missed);
    absl::Status recorded = repository::RecordRetention(backups);
    recorded.Update(repository::RecordStores(backups));
    recorded.Update(repository::PutBackKitFiles(backups));
    if (!recorded.ok() && !failing && !stopping) {
      LOG_WARN("cannot record this keeper's set-up", {"cluster", backups.cluster().name},
               {"error", recorded});
    }
    failing = !recorded.ok();
    // Again, since a store may be emptied, or another keeper may shorten the retention.
    return std::chrono::minutes(failing || !missed.empty() ? 1 : 30);
  }};
}

}  // namespace service
