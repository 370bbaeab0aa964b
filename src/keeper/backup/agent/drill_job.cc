#include "agent/drill_job.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "catalog/schedule.h"
#include "text/format.h"

namespace agent {
namespace {

constexpr base::Duration kDrillPollEvery = std::chrono::seconds(1);
// A drill that did not help is repeated after this, and then after pauses that grow by the factor.
constexpr base::Duration kRepeatDrillAfter = std::chrono::minutes(5);
constexpr int kRepeatDrillFactor = 3;
// A keeper's turn lasts twice as long as the last drill, and at least this long.
constexpr base::Duration kDrillTurnMin = std::chrono::seconds(20);
constexpr uint64_t kDrillBytesPerSecond = 10 << 20;  // assumed, for the length of a turn
// A drill's db and its defragmented copy, beside a snapshot and its compressed copy.
constexpr uint64_t kDbsOnDiskDuringDrill = 4;

// Whether a drill would have to fail, or would take the link to a store from a snapshot.
bool MustWaitToDrill(const AgentReport& report) {
  const auto would_fail = [](const catalog::Risk& risk) {
    return risk.kind == catalog::RiskKind::kBundleLacksKey ||
           risk.kind == catalog::RiskKind::kBundleOverdue;
  };
  const auto uploads = [](const depot::StoreState& store) {
    return store.up && store.objects_waiting > store.segments_waiting;
  };
  // There may be no `latest` yet, or it waits for a person.
  return report.verdict.suspect || !report.verdict.rpo.has_value() ||
         std::ranges::any_of(report.verdict.risks, would_fail) ||
         std::ranges::any_of(report.state.stores, uploads);
}

}  // namespace

DrillJob::DrillJob(const Context& context, Monitor& monitor, DrillRunner runner)
    : context_(context),
      monitor_(monitor),
      runner_(std::move(runner)),
      record_(LoadDrillRecord(context.env, context.config.state_dir, context.cluster.name)) {}

base::Duration DrillJob::Step() {
  // Out of memory, a drill may take its whole container along. It must not do so at every start.
  if (record_.running_since.has_value()) {
    LOG_ERROR("a drill failed", {"cluster", context_.cluster.name},
              {"how", "the daemon was killed while it ran, perhaps for lack of memory"});
    Record({.began = *record_.running_since});
  }
  const absl::StatusOr<StoreSummary> stores = monitor_.stores();
  if (!stores.ok() || !stores->newest_snapshot.has_value() || !stores->restorable_until.has_value())
    return kDrillPollEvery;

  const catalog::Time now = context_.env.clock.Wall();
  const AgentReport report = monitor_.report();
  const Verdict& verdict = report.verdict;
  // Another keeper's clock may be a little ahead.
  const bool needed =
      !verdict.tested || catalog::NextDue(now, std::min(now, stores->tested.at.value_or(now)),
                                          context_.cluster.drill.every) <= now;
  if (!needed && std::exchange(record_.repetitions, 0) > 0) Save();
  if (!needed || !PauseIsOver(verdict, *stores, now)) {
    turn_at_.reset();
    return kDrillPollEvery;
  }
  const std::string obstacle = Obstacle(*stores->newest_snapshot);
  if (obstacle_.Is(obstacle) && !obstacle.empty()) {
    LOG_WARN("a drill is due, which this keeper cannot run", {"cluster", context_.cluster.name},
             {"why", obstacle});
  }
  if (obstacle.empty() && !MustWaitToDrill(report) && IsOwnTurn(verdict, *stores)) Run(*stores);
  return kDrillPollEvery;
}

bool DrillJob::PauseIsOver(const Verdict& verdict, const StoreSummary& stores,
                           catalog::Time now) const {
  // A failure after this keeper's drill has passed is a new fault, with a back-off of its own.
  const bool failed_since = verdict.drill.has_value() && !verdict.drill->passed &&
                            record_.last.has_value() && record_.last->passed;
  const int repetitions = failed_since ? 0 : record_.repetitions;
  base::Duration pause = kRepeatDrillAfter;
  for (int i = 0; i < repetitions && pause < context_.cluster.drill.every; ++i) {
    pause *= kRepeatDrillFactor;
  }
  pause = std::min(pause, context_.cluster.drill.every);
  const auto is_recent = [&](const std::optional<DrillResult>& drill) {
    return drill.has_value() && drill->began <= now && now - (drill->began + drill->took) < pause;
  };
  // Whichever keeper's drill failed, the cluster is not protected until one passes.
  if (is_recent(verdict.drill) && !verdict.drill->passed) return false;
  return !is_recent(record_.last) ||
         (record_.last->passed && record_.tried != stores.tested.needed);
}

std::string DrillJob::Obstacle(const catalog::Object& snapshot) const {
  const config::Cluster& cluster = context_.cluster;
  if (!snapshot.recipients->empty() && context_.config.encryption.identity_file.empty())
    return "it has no identity";
  const auto by_kms = [](const std::string& prefix) { return prefix.starts_with("k8s:enc:kms:"); };
  if (cluster.bundle.paths.empty() && !cluster.encryption_key_elsewhere &&
      std::ranges::any_of(*snapshot.encryptions, by_kms)) {
    return "the values need a KMS plugin, and it does not run on a control plane node";
  }
  const uint64_t needed = kDbsOnDiskDuringDrill * snapshot.plain_bytes;
  if (context_.env.files.FreeBytes(context_.config.state_dir).value_or(needed) < needed) {
    return fmt::format("beside the backups it needs {} free in {}", text::SizeText(needed),
                       context_.config.state_dir);
  }
  return "";
}

bool DrillJob::IsOwnTurn(const Verdict& verdict, const StoreSummary& stores) {
  const base::Duration now = context_.env.clock.Monotonic();
  if (!turn_at_.has_value()) {
    const base::Duration by_size =
        std::chrono::seconds(stores.newest_snapshot->plain_bytes / kDrillBytesPerSecond);
    const base::Duration turn =
        std::max({kDrillTurnMin, by_size, 2 * verdict.drill.value_or(DrillResult()).took});
    turn_at_ = now + static_cast<int64_t>(stores.keepers_before) * turn;
    return false;
  }
  if (now < *turn_at_ || !monitor_.HasReadSince(*turn_at_)) return false;
  // `stores` may be of the reading before.
  const absl::StatusOr<StoreSummary> fresh = monitor_.stores();
  return fresh.ok() && fresh->tested.at == stores.tested.at &&
         fresh->tested.needed == stores.tested.needed;
}

void DrillJob::Run(const StoreSummary& stores) {
  turn_at_.reset();
  record_.running_since = context_.env.clock.Wall();
  Save();
  const std::optional<DrillResult> result = runner_(context_.cluster, context_.scheduler);
  if (result.has_value()) {
    record_.tried = stores.tested.needed;
    return Record(*result);
  }
  record_.running_since.reset();
  Save();
}

// The pause grows until no drill is needed. So other keepers repeat this one first: the fault may
// be this host's.
void DrillJob::Record(const DrillResult& result) {
  if (!result.passed && record_.last.has_value() && record_.last->passed) record_.repetitions = 0;
  record_.last = result;
  record_.running_since.reset();
  ++record_.repetitions;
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
