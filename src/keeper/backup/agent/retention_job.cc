#include "agent/retention_job.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/status.h"
#include "catalog/schedule.h"
#include "maintenance/prune.h"
#include "repository/audit.h"
#include "repository/repository.h"
#include "repository/setup_records.h"
#include "text/format.h"

namespace agent {
namespace {

// The schedule is by the wall clock, which may be set.
constexpr base::Duration kRetentionPollEvery = std::chrono::seconds(1);
// After a run that failed: a store may be back, and the stores must not fill up meanwhile.
constexpr base::Duration kRetentionRetryAfter = std::chrono::minutes(5);
// `status` shows why retention has stopped, which may end soon, as after a restore. It doubles.
constexpr base::Duration kFirstRecheck = std::chrono::seconds(10);

// Why not every copy that should go went; empty: all did.
std::string RefusalsOf(const maintenance::PruneResult& result) {
  std::string refusals = result.withheld;
  for (const auto& [store, why] : result.refused) {
    refusals += fmt::format("{}store {} keeps its copies: {}", refusals.empty() ? "" : "; ", store,
                            base::Message(why));
  }
  return refusals;
}

absl::Status ReportFreedRoom(const Context& context, const maintenance::FreedRoom& freed) {
  for (const std::string& name : freed.last_copies) {
    LOG_WARN("deleted the last copy of an expired object to make room",
             {"cluster", context.cluster.name}, {"object", name});
  }
  if (freed.objects == 0) return freed.failure;
  LOG_WARN(
      "a store is unreachable and a disk is short of room: deleted expired objects from that disk",
      {"cluster", context.cluster.name}, {"objects", freed.objects}, {"bytes", freed.bytes});
  RETURN_IF_ERROR(repository::Audit(
      context.env, context.config, fmt::format("(retention of {})", context.cluster.name),
      fmt::format("deleted {} from a full disk, {} bytes", text::Counted(freed.objects, "object"),
                  freed.bytes)));
  return freed.failure;
}

}  // namespace

base::Duration RetentionJob::Step() {
  const base::Duration every = context_.cluster.retention.every;
  const catalog::Time last = tracker_.retention().at;
  const catalog::Time now = context_.env.clock.Wall();
  const bool rechecks = recheck_after_ > base::Duration(0) && now >= last + recheck_after_;
  if (last != catalog::Time(0) && catalog::NextDue(now, last, every) > now && !rechecks) {
    return kRetentionPollEvery;
  }

  const absl::StatusOr<RetentionRun> pruned = Prune();
  RetentionRun run =
      pruned.value_or(RetentionRun{.stopped = std::string(base::Message(pruned.status()))});
  run.at = pruned.ok() ? context_.env.clock.Wall() : last;
  LogChange(run.stopped);
  tracker_.SetRetention(run);
  tracker_.SetClock(clock_watch_.state());
  tracker_.Save();
  return pruned.ok() ? kRetentionPollEvery : std::min(kRetentionRetryAfter, every);
}

// A store without the right to delete is no news every hour.
void RetentionJob::LogChange(const std::string& stopped) {
  if (!news_.Is(stopped)) return;
  if (stopped.empty()) {
    LOG_INFO("retention resumed", {"cluster", context_.cluster.name});
  } else {
    LOG_WARN("retention cannot delete all that may go", {"cluster", context_.cluster.name},
             {"why", stopped});
  }
}

absl::StatusOr<RetentionRun> RetentionJob::Prune() {
  const repository::Environment& env = context_.env;
  const config::Config& config = context_.config;
  const config::Cluster& cluster = context_.cluster;

  // What is deleted is judged by this time: a clock that is set later is seen by the next run.
  const catalog::Time now = clock_watch_.Look();
  ASSIGN_OR_RETURN(const auto repository,
                   context_.backups.Read({.mark_missing = true, .recheck_damage = true}));
  ASSIGN_OR_RETURN(std::string forked, tracker_.EndIfForked(repository));
  if (!forked.empty()) {
    recheck_after_ = std::min(kFirstRecheck, cluster.retention.every);
    return RetentionRun{.stopped = std::move(forked)};
  }
  const std::vector<repository::OpenedStore>& stores = repository.stores();
  const maintenance::StoreClocks clocks = maintenance::AskClocks(env, stores);
  if (clocks.Agree()) clock_watch_.Confirm();
  ASSIGN_OR_RETURN(const config::Retention retention, repository::RetentionInForce(repository));
  const catalog::RetentionPlan plan = maintenance::PlanPruning(
      now, clocks, clock_watch_.state(), retention, stores, repository.catalog());
  if (!plan.stopped.empty()) {
    recheck_after_ = std::min(std::max(2 * recheck_after_, kFirstRecheck), cluster.retention.every);
    const maintenance::FreedRoom freed = maintenance::FreeRoom(
        repository, now, clocks, clock_watch_.state(), /*clock_is_right=*/false);
    RETURN_IF_ERROR(ReportFreedRoom(context_, freed));
    return RetentionRun{.objects = freed.objects, .bytes = freed.bytes, .stopped = plan.stopped};
  }
  recheck_after_ = {};

  const std::string action = fmt::format("(retention of {})", cluster.name);
  const absl::Status audited =
      plan.deletions.empty() ? absl::OkStatus() : repository::Audit(env, config, action, "");
  // A store may share the state directory's disk, and then only this run makes room.
  if (!absl::IsResourceExhausted(audited)) RETURN_IF_ERROR(audited);
  const auto pruned = maintenance::Prune(
      repository, plan,
      [this](const catalog::Timeline& timeline,
             const std::vector<ledger::Fact>& facts) -> absl::Status {
        ASSIGN_OR_RETURN(const auto writer, writers_.Started(timeline, "its objects are pruned"));
        return writer->depot->Note(facts);
      });
  if (!plan.deletions.empty()) {
    const std::string outcome =
        pruned.ok() ? fmt::format("deleted {}, {} bytes", text::Counted(pruned->objects, "object"),
                                  pruned->bytes)
                    : std::string(base::Message(pruned.status()));
    RETURN_IF_ERROR(repository::Audit(env, config, action, outcome));
  }
  RETURN_IF_ERROR(pruned.status());

  if (pruned->objects + pruned->leftovers > 0) {
    LOG_INFO("retention deleted expired objects", {"cluster", cluster.name},
             {"objects", pruned->objects}, {"bytes", pruned->bytes},
             {"leftovers", pruned->leftovers});
  }
  pruned_objects_ += pruned->objects;
  pruned_bytes_ += pruned->bytes;
  return RetentionRun{
      .objects = pruned->objects, .bytes = pruned->bytes, .stopped = RefusalsOf(*pruned)};
}

void RetentionJob::Report(AgentState* out) const {
  out->retention = tracker_.retention();
  out->pruned_objects = pruned_objects_;
  out->pruned_bytes = pruned_bytes_;
}

}  // namespace agent
