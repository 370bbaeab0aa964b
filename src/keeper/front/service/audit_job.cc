#include "service/audit_job.h"

#include "base/log.h"
#include "repository/audit_copies.h"

namespace service {
namespace {

constexpr base::Duration kAuditLookEvery = std::chrono::seconds(10);
constexpr base::Duration kAuditRetryAfter = std::chrono::minutes(5);
constexpr base::Duration kAuditExpireEvery = std::chrono::hours(6);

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
      const auto loaded = backups.Read({.cancelled = &stopping});
      status.Update(loaded.ok() ? repository::ExpireAuditCopies(*loaded) : loaded.status());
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
