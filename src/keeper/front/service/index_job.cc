#include "service/index_job.h"

#include <algorithm>
#include <chrono>

#include "base/log.h"
#include "history/activity.h"
#include "ops/backups.h"

namespace service {

std::optional<agent::Job> IndexJob(repository::Environment env, const config::Config& config,
                                   const config::Cluster& cluster,
                                   const std::atomic<bool>& stopping) {
  const bool readable = config.encryption.none() || !config.encryption.identity_file.empty();
  if (!cluster.policy.archive() || !readable) return std::nullopt;

  const base::Duration every =
      std::min<base::Duration>(cluster.policy.full_every, std::chrono::minutes(15));
  const auto update = [env, every, &config, &cluster, &stopping]() -> base::Duration {
    const base::Duration began = env.clock.Monotonic();
    // Other jobs report what is wrong with the stores.
    ops::Messages messages;
    const ops::Context context{.env = env,
                               .config = config,
                               .cluster = cluster,
                               .messages = messages,
                               .cancelled = &stopping};
    const absl::StatusOr<ops::Backups> backups = ops::OpenBackups(context);
    const absl::Status updated =
        backups.ok() ? history::UpdateIndex(context, *backups) : backups.status();
    if (!updated.ok() && !stopping) {
      LOG_WARN("cannot update the index, so the next `history` or `undelete` may be slow",
               {"cluster", cluster.name}, {"error", updated});
    }
    // At most 5 % of the time, however large the catalog or slow the store.
    return std::max(every, 20 * (env.clock.Monotonic() - began));
  };
  return agent::Job{.step = update, .first_after = every, .low_priority = true};
}

}  // namespace service
