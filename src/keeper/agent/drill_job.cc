#include "agent/drill_job.h"

#include <utility>

#include "base/log.h"
#include "catalog/schedule.h"

namespace agent {
namespace {

constexpr base::Duration kDrillPollEvery = std::chrono::seconds(1);

}  // namespace

DrillJob::DrillJob(const Context& context, Monitor& monitor, DrillRunner runner)
    : context_(context),
      monitor_(monitor),
      runner_(std::move(runner)),
      record_(LoadDrillRecord(context.env, context.config.state_dir, context.cluster.name)) {}

base::Duration DrillJob::Step() {
  const config::Cluster& cluster = context_.cluster;
  const catalog::Time now = context_.env.clock.Wall();
  if (record_.counted_from.has_value()) {
    if (catalog::NextDue(now, record_.counted_from, cluster.drill.every) > now) {
      return kDrillPollEvery;
    }
    // There is no `latest` to drill yet, or it waits for a person.
    const Verdict verdict = monitor_.report().verdict;
    if (verdict.suspect || !verdict.rpo.has_value()) return kDrillPollEvery;
    const std::optional<DrillResult> result = runner_(cluster, context_.scheduler);
    if (!result.has_value()) return kDrillPollEvery;
    record_.last = result;
    monitor_.OnDrill(*result);
  }

  record_.counted_from = now;
  const absl::Status saved =
      SaveDrillRecord(context_.env, context_.config.state_dir, cluster.name, record_);
  if (!saved.ok()) {
    LOG_WARN("cannot save the drill schedule", {"cluster", cluster.name}, {"error", saved});
  }
  return kDrillPollEvery;
}

}  // namespace agent
