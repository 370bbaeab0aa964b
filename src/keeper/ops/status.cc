#include "ops/status.h"

#include <chrono>
#include <memory>
#include <nlohmann/json.hpp>

#include "agent/daemon_files.h"
#include "agent/monitor.h"
#include "base/status.h"
#include "base/time_text.h"
#include "ops/point.h"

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

}  // namespace

agent::StateFile SavedState(repository::Environment env, const config::Config& config,
                            const config::Cluster& cluster) {
  const auto state = agent::LoadState(env.files, agent::StatePath(config.state_dir, cluster.name));
  return state.ok() ? *state : agent::StateFile();
}

absl::StatusOr<StatusResult> Status(const Context& context) {
  const base::Duration began = context.env.clock.Monotonic();
  ASSIGN_OR_RETURN(const Backups backups, OpenBackups(context, Purpose::kInspect));
  return Status(context, backups, context.env.clock.Monotonic() - began);
}

StatusResult Status(const Context& context, const Backups& backups, base::Duration read_in) {
  const config::Cluster& cluster = context.cluster;
  const std::string& state_dir = context.config.state_dir;
  const agent::StateFile saved = SavedState(context.env, context.config, cluster);
  const catalog::Time now = context.env.clock.Wall();
  std::unique_ptr<capture::Cluster> opened;
  const agent::Evidence evidence{
      .stores = agent::Summarize(cluster, backups.catalog(),
                                 agent::NamesOfUnopened(backups.stores()), now),
      .stores_read_in = read_in,
      .cluster = agent::AskCluster(context.env, cluster, &opened),
      .daemon_problems = agent::LoadProblems(context.env, state_dir, cluster.name),
      .scheduled_drill = agent::LoadDrillRecord(context.env, state_dir, cluster.name).last,
      .clock = saved.clock};

  StatusResult result{.cluster = cluster.name,
                      .store_names = cluster.stores,
                      .stores = *evidence.stores,
                      .verdict = agent::Judge(cluster, evidence, now),
                      .retention_every = cluster.retention.every,
                      .retention = saved.retention,
                      .now = now};
  if (result.stores.last_good.has_value()) {
    result.restore_last_good = RestoreCommandFor(context, *result.stores.last_good);
  }
  return result;
}

nlohmann::json ToJson(const StatusResult& result) {
  const agent::StoreSummary& summary = result.stores;
  const agent::Verdict& verdict = result.verdict;
  nlohmann::json out = {{"cluster", result.cluster},
                        {"holes", summary.holes},
                        {"window_seconds", std::chrono::duration<double>(summary.window).count()},
                        {"risks", verdict.risks},
                        {"protected", verdict.Protected()},
                        {"suspect", verdict.suspect},
                        {"quorum", verdict.quorum},
                        {"retention", RetentionJson(result.retention_every, result.retention)}};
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

nlohmann::json UnknownStatusJson(const std::string& cluster) {
  return {{"cluster", cluster},
          {"state", "unknown"},
          {"protected", false},
          {"risks", nlohmann::json::array({"no store can be read"})}};
}

}  // namespace ops
