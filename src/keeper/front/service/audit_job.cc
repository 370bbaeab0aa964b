#include "service/audit_job.h"

#include "agent/state_file.h"
#include "base/log.h"
#include "base/status.h"
#include "repository/audit_copies.h"

namespace service {
namespace {

constexpr base::Duration kAuditLookEvery = std::chrono::seconds(10);
constexpr base::Duration kAuditRetryAfter = std::chrono::minutes(5);
constexpr base::Duration kAuditExpireEvery = std::chrono::hours(6);

// By the time at which the clock was last known to be right: one that was set ahead makes
// everything old.
absl::Status ExpireOldRecords(const repository::Repository& backups,
                              const std::atomic<bool>& stopping) {
  const std::string path = agent::StatePath(backups.config().state_dir, backups.cluster().name);
  ASSIGN_OR_RETURN(const agent::StateFile state, agent::LoadState(backups.env().files, path));
  if (state.clock.ahead != base::Duration(0)) return absl::OkStatus();
  ASSIGN_OR_RETURN(const repository::Repository loaded, backups.Read({.cancelled = &stopping}));
  return repository::ExpireRecords(loaded, state.clock.looked);
}

}  // namespace

agent::Job AuditJob(repository::Environment env, const config::Config& config,
                    const config::Cluster& cluster, const std::atomic<bool>& stopping) {
  const auto backups = repository::Repository::Of(env, config, cluster, {.cancelled = &stopping});
  const auto step = [env, backups, &stopping, copied_bytes = uint64_t{0},
                     expire_at = env.clock.Monotonic() + kAuditExpireEvery,
                     failing = false]() mutable {
    const uint64_t bytes = repository::AuditLogBytes(env, backups.config());
    absl::Status status;
    if (bytes != copied_bytes) status = repository::CopyAudit(backups);
    if (status.ok()) copied_bytes = bytes;
    const bool prunes = backups.cluster().retention.every > base::Duration(0);
    if (prunes && env.clock.Monotonic() >= expire_at) {
      expire_at = env.clock.Monotonic() + kAuditExpireEvery;
      status.Update(ExpireOldRecords(backups, stopping));
    }
    if (!status.ok() && !failing && !stopping) {
      LOG_WARN("cannot update the copy of the audit log", {"cluster", backups.cluster().name},
               {"error", status});
    }
    failing = !status.ok();
    return failing ? kAuditRetryAfter : kAuditLookEvery;
  };
  return {.step = step, .first_after = kAuditLookEvery, .low_priority = true};
}

}  // namespace service
