#include "ops/status.h"

#include <chrono>
#include <memory>
#include <nlohmann/json.hpp>

#include "agent/evidence.h"
#include "agent/history.h"
#include "base/status.h"
#include "base/time_text.h"
#include "ops/command_target.h"
#include "ops/live_state.h"
#include "ops/point.h"
#include "ops/retire.h"
#include "ops/setup_records.h"
#include "protocol/client.h"

namespace ops {
namespace {

nlohmann::json RetentionJson(base::Duration every, const agent::RetentionRun& last) {
  nlohmann::json out = {{"every_seconds", std::chrono::duration<double>(every).count()},
                        {"deleted_objects", last.objects},
                        {"deleted_bytes", last.bytes},
                        {"stopped", last.stopped}};
  if (last.at == catalog::Time(0)) return out;
  out["last"] = base::Rfc3339(last.at);
  if (every > base::Duration(0)) out["next"] = base::Rfc3339(last.at + every);
  return out;
}

std::vector<StatusResult::MassDeletion> RecentMassDeletions(const Context& context,
                                                            const StatusResult& status) {
  auto alarms = changes::LoadAlarms(
      context.env.files, changes::AlarmsPath(context.config.state_dir, context.cluster.name),
      status.now, changes::kAlarmShownFor);
  if (!alarms.ok()) {
    context.messages.Warn("mass deletions are unknown: " +
                          std::string(base::Message(alarms.status())));
    return {};
  }
  std::vector<StatusResult::MassDeletion> out;
  for (changes::MassDeletion& alarm : *alarms) {
    if (alarm.IsUndone()) continue;
    changes::CommandTarget target = TargetOf(context);
    if (status.stores.timeline.has_value() && status.stores.timeline->Name() != alarm.timeline) {
      target.flags.insert(target.flags.end(), {"--timeline", alarm.timeline});
    }
    std::vector<std::string> undo = changes::UndoCommands(target, alarm);
    out.push_back({std::move(alarm), std::move(undo)});
  }
  return out;
}

nlohmann::json MassDeletionsJson(const std::vector<StatusResult::MassDeletion>& deletions) {
  nlohmann::json out = nlohmann::json::array();
  for (const auto& [alarm, undo] : deletions) {
    out.push_back({{"text", changes::AlarmText(alarm)},
                   {"objects", alarm.objects},
                   {"began", base::Rfc3339(alarm.began)},
                   {"ended", base::Rfc3339(alarm.ended)},
                   {"timeline", alarm.timeline},
                   {"first_revision", alarm.revisions.first},
                   {"last_revision", alarm.revisions.last},
                   {"undo", undo}});
  }
  return out;
}

// A later command runs whatever an earlier one returns: `repair` fails if it leaves anything.
std::string CommandFor(const Context& context, const catalog::Risk& risk) {
  std::string line, comment;
  for (const catalog::Remedy remedy : risk.remedies) {
    if (!line.empty()) line += "; ";
    // These run on any machine that has the kit.
    const bool anywhere = remedy == catalog::Remedy::kRecover ||
                          (remedy == catalog::Remedy::kRetire && !context.kit.empty());
    line += changes::CommandLine(anywhere ? TargetOf(context) : ConfiguredTargetOf(context),
                                 catalog::WordsOf(remedy), "");
    if (!anywhere) comment = WhereToRun(context);
  }
  return line + comment;
}

// The verdict allows an idle cluster an old restore point, since its revision is in the stores. A
// daemon would notice other data or users at that revision. Without one, they are compared here.
void CompareIdleCluster(const Context& context, const Backups& backups, base::Duration read_in,
                        StatusResult* status) {
  agent::Verdict& verdict = status->verdict;
  if (!verdict.Protected() || verdict.by_keepers || !status->stores.timeline.has_value() ||
      verdict.rpo <= agent::RpoLimit(context.cluster.policy) + read_in ||
      protocol::DaemonListens(context.config.state_dir) ||
      HasBackedUpState(context, backups.inventory(), *status->stores.timeline,
                       status->stores.restorable_revision)) {
    return;
  }
  verdict.restore_point_overdue = true;
  verdict.risks.push_back(
      {catalog::RiskKind::kRestorePointOverdue,
       "the cluster has the backed-up revision, but may have other data or users",
       "is the daemon running? Start it, or run",
       {catalog::Remedy::kBackup}});
}

}  // namespace

agent::StateFile SavedState(repository::Environment env, const config::Config& config,
                            const config::Cluster& cluster) {
  const auto state = agent::LoadState(env.files, agent::StatePath(config.state_dir, cluster.name));
  return state.ok() ? *state : agent::StateFile();
}

absl::StatusOr<StatusResult> Status(const Context& context) {
  const base::Duration began = context.env.clock.Monotonic();
  ASSIGN_OR_RETURN(const Backups backups, OpenBackups(context, Purpose::kInspect));
  const base::Duration read_in = context.env.clock.Monotonic() - began;
  TellOfLongerRetention(context, backups);
  return Status(context, backups, read_in);
}

StatusResult Status(const Context& context, const Backups& backups, base::Duration read_in) {
  return Status(context, backups, agent::SummarizeStores(backups), read_in);
}

StatusResult Status(const Context& context, const Backups& backups, agent::StoreSummary stores,
                    base::Duration read_in) {
  const config::Cluster& cluster = context.cluster;
  const agent::StateFile saved = SavedState(context.env, context.config, cluster);
  const catalog::Time now = context.env.clock.Wall();
  const bool remembers = saved.timeline != catalog::Timeline();
  const capture::ExpectedHistory expected =
      agent::ExpectedMarks(backups.inventory(), remembers ? std::optional(saved) : std::nullopt);
  std::unique_ptr<capture::Cluster> opened;
  agent::Evidence evidence = agent::GatherEvidence(backups, std::move(stores), expected, &opened);
  evidence.stores_read_in = read_in;

  StatusResult result{.cluster = cluster.name,
                      .store_names = cluster.stores,
                      .stores = *evidence.stores,
                      .verdict = agent::Judge(cluster, evidence, now),
                      .schedules = evidence.schedules,
                      .retention_every = cluster.retention.every,
                      .retention = saved.retention,
                      .now = now};
  CompareIdleCluster(context, backups, read_in, &result);
  if (result.stores.last_good.has_value()) {
    result.restore_last_good = RestoreCommandFor(context, *result.stores.last_good);
  }
  for (const catalog::Risk& risk : result.verdict.risks)
    result.remedies.push_back(CommandFor(context, risk));
  if (evidence.cluster.ok()) result.passed_over = opened->PassedOver();
  result.mass_deletions = RecentMassDeletions(context, result);
  return result;
}

nlohmann::json ToJson(const StatusResult& result) {
  const agent::StoreSummary& summary = result.stores;
  const agent::Verdict& verdict = result.verdict;
  nlohmann::json out = {{"cluster", result.cluster},
                        {"holes", summary.holes},
                        {"window_seconds", std::chrono::duration<double>(summary.window).count()},
                        {"risks", verdict.Sentences()},
                        {"remedies", result.remedies},
                        {"protected", verdict.Protected()},
                        {"tested", verdict.tested},
                        {"proof", verdict.proof},
                        {"suspect", verdict.suspect},
                        {"quorum", verdict.quorum},
                        {"passed_over", result.passed_over},
                        {"mass_deletions", MassDeletionsJson(result.mass_deletions)},
                        {"retention", RetentionJson(result.retention_every, result.retention)}};
  out["keepers"] = nlohmann::json::array();
  for (const agent::KeeperState& keeper : summary.keepers) out["keepers"].push_back(ToJson(keeper));
  if (verdict.drill.has_value()) {
    out["last_drill"] = {{"began", base::Rfc3339(verdict.drill->began)},
                         {"passed", verdict.drill->passed}};
  }
  if (verdict.rpo.has_value()) {
    out["rpo_seconds"] = std::chrono::duration<double>(*verdict.rpo).count();
  }
  if (summary.newest_proven.has_value()) {
    out["newest_proven_revision"] = summary.newest_proven->last_revision;
  }
  if (summary.last_good.has_value()) {
    out["last_good"] = {{"timeline", summary.last_good->timeline.Name()},
                        {"revision", summary.last_good->revision},
                        {"time", base::Rfc3339(summary.last_good->time)}};
  }
  return out;
}

nlohmann::json UnknownStatusJson(const std::string& cluster, const std::string& why) {
  return {{"cluster", cluster},
          {"state", "unknown"},
          {"protected", false},
          {"risks", nlohmann::json::array({why})}};
}

}  // namespace ops
