#include "service/recovery_job.h"

#include <chrono>

#include "base/log.h"
#include "repository/recoveries.h"

namespace service {

agent::Job RecoveryJob(repository::Environment env, const config::Config& config,
                       const config::Cluster& cluster) {
  return {.step = [env, &config, &cluster]() -> base::Duration {
    const absl::Status recorded =
        repository::RecordInbox(repository::Repository::Of(env, config, cluster));
    if (recorded.ok()) return std::chrono::seconds(5);
    LOG_WARN("cannot record the report of a recovery", {"cluster", cluster.name},
             {"error", recorded});
    return std::chrono::minutes(5);
  }};
}

}  // namespace service
