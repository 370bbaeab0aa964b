#include "agent/drill_job.h"

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "catalog/schedule.h"

namespace agent {
namespace {

constexpr base::Duration kDrillPollEvery = std::chrono::seconds(1);
// A failed drill is repeated after this, and then after pauses that grow by the factor.
constexpr base::Duration kRepeatDrillAfter = std::chrono::minutes(5);
constexpr int kRepeatDrillFactor = 3;

}  // namespace

DrillJob::DrillJob(const Context& context, Monitor& monitor, DrillRunner runner)
    : context_(context),
      monitor_(monitor),
      runner_(std::move(runner)),
      record_(LoadDrillRecord(context.env, context.config.state_dir, context.cluster.name)) {}

base::Duration DrillJob::Step() {
  const catalog::Time now = context_.env.clock.Wall();
  // Out of memory, a drill may take its whole container along. It must not do so at every start.
  if (record_.running_since.has_value()) {
    LOG_ERROR("a drill failed", {"cluster", context_.cluster.name},
              {"how", "the daemon was killed while it ran, perhaps for lack of memory"});
    Record({.began = *record_.running_since}, now);
  }
  if (!record_.counted_from.has_value()) {
    record_.counted_from = now;
    Save();
    return kDrillPollEvery;
  }

  const std::optional<DrillResult> last = monitor_.last_drill();
  const bool failed = last.has_value() && !last->passed;
  if (!failed) record_.repetitions = 0;
  const bool due =
      catalog::NextDue(now, record_.counted_from, context_.cluster.drill.every) <= now ||
      (failed && RepetitionIsDue(*last, now));
  if (!due) return kDrillPollEvery;
  // There may be no `latest` to drill yet, or it waits for a person.
  const Verdict verdict = monitor_.report().verdict;
  if (verdict.suspect || !verdict.rpo.has_value()) return kDrillPollEvery;

  record_.running_since = now;
  if (failed) ++record_.repetitions;
  Save();
  if (const std::optional<DrillResult> result = runner_(context_.cluster, context_.scheduler)) {
    Record(*result, now);
  } else {
    record_.running_since.reset();
    Save();
  }
  return kDrillPollEvery;
}

// Whichever keeper's drill failed, the cluster is not protected until one passes.
bool DrillJob::RepetitionIsDue(const DrillResult& failed, catalog::Time now) const {
  base::Duration pause = kRepeatDrillAfter;
  for (int i = 0; i < record_.repetitions && pause < context_.cluster.drill.every; ++i) {
    pause *= kRepeatDrillFactor;
  }
  catalog::Time last = *record_.counted_from;
  if (failed.began <= now) last = std::max(last, failed.began + failed.took);
  return now - last >= pause;
}

void DrillJob::Record(const DrillResult& result, catalog::Time counted_from) {
  record_.counted_from = counted_from;
  record_.last = result;
  record_.running_since.reset();
  // Other keepers repeat it first: the fault may be this host's, and the last drill counts.
  if (!result.passed) record_.repetitions = std::max(record_.repetitions, 1);
  monitor_.OnDrill(result);
  Save();
}

void DrillJob::Save() const {
  const std::string& cluster = context_.cluster.name;
  const absl::Status saved =
      SaveDrillRecord(context_.env, context_.config.state_dir, cluster, record_);
  if (!saved.ok()) {
    LOG_WARN("cannot save the drill schedule", {"cluster", cluster}, {"error", saved});
  }
}

}  // namespace agent
