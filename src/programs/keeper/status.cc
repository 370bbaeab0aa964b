// status: the verdict on each cluster, from the stores, the cluster and the daemon's files.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "agent/daemon_files.h"
#include "agent/monitor.h"
#include "agent/verdict.h"
#include "base/time_text.h"
#include "catalog/schedule.h"
#include "commands.h"
#include "point.h"

namespace keeper {
namespace {

constexpr FlagSpec kStatusFlags[] = {
    {.name = "check",
     .type = FlagType::kBool,
     .help = "exit with status 7 unless every cluster is protected"},
    kTrustAnySigner,
};

std::string RetentionText(const config::Retention& policy, const agent::RetentionRun& last,
                          base::Duration now) {
  if (policy.every == base::Duration(0)) return "by hand";
  if (!last.stopped.empty()) return "STOPPED: " + last.stopped;
  if (last.at == catalog::Time(0)) return "not yet";
  const base::Duration left = catalog::NextDue(now, last.at, policy.every) - now;
  return fmt::format("{} ago, next {}", SpanText(std::max(base::Duration(0), now - last.at)),
                     left <= base::Duration(0) ? "now" : "in " + SpanText(left));
}

nlohmann::json RetentionJson(const config::Retention& policy, const agent::RetentionRun& last) {
  nlohmann::json out = {{"every_seconds", std::chrono::duration<double>(policy.every).count()},
                        {"deleted_objects", last.objects},
                        {"deleted_bytes", last.bytes},
                        {"stopped", last.stopped}};
  if (last.at == catalog::Time(0)) return out;
  out["last"] = base::Rfc3339(last.at);
  if (policy.every > base::Duration(0)) out["next"] = base::Rfc3339(last.at + policy.every);
  return out;
}

// All that is shown of one cluster.
struct ClusterStatus {
  agent::StoreSummary stores;
  agent::Verdict verdict;
  agent::RetentionRun retention;
  catalog::Time now{0};
};

ClusterStatus StatusOf(const Session& session, const Known& known) {
  const config::Cluster& cluster = *session.cluster;
  const std::string& state_dir = session.config.state_dir;
  const agent::StateFile remembered = RememberedBy(session, cluster);
  const catalog::Time now = session.env.clock.Wall();
  std::unique_ptr<capture::Cluster> opened;
  const agent::Evidence evidence{
      .stores = agent::Summarize(cluster, known.catalog, agent::NamesOfUnopened(known.stores), now),
      .cluster = agent::AskCluster(session.env, cluster, &opened),
      .daemon_problems = agent::LoadProblems(session.env, state_dir, cluster.name),
      .scheduled_drill = agent::LoadDrillRecord(session.env, state_dir, cluster.name).last,
      .clock = remembered.clock};
  return {.stores = *evidence.stores,
          .verdict = agent::Judge(cluster, evidence, now),
          .retention = remembered.retention,
          .now = now};
}

std::vector<std::string> StatusRow(const config::Cluster& cluster, const ClusterStatus& status) {
  const agent::StoreSummary& summary = status.stores;
  const agent::Verdict& verdict = status.verdict;
  std::string stores;
  for (const std::string& name : cluster.stores) {
    const bool down = std::count(summary.unreadable.begin(), summary.unreadable.end(), name) > 0;
    stores += fmt::format("{}{} {}", stores.empty() ? "" : "  ", name, down ? "DOWN" : "ok");
  }
  const std::optional<catalog::Object>& proven = summary.newest_proven;
  return {cluster.name,
          verdict.rpo.has_value() ? SpanText(*verdict.rpo) : "-",
          proven.has_value()
              ? fmt::format("{} rev {}", MomentText(proven->last_seen.to), proven->last_revision)
              : "none",
          fmt::format("{}, {}", SpanText(summary.window),
                      summary.holes == 0 ? "no holes" : fmt::format("{} holes", summary.holes)),
          stores,
          RetentionText(cluster.retention, status.retention, status.now),
          verdict.Protected() ? "protected"
                              : fmt::format("at risk: {}", fmt::join(verdict.risks, "; "))};
}

nlohmann::json StatusJson(const config::Cluster& cluster, const ClusterStatus& status) {
  const agent::StoreSummary& summary = status.stores;
  const agent::Verdict& verdict = status.verdict;
  nlohmann::json out = {{"cluster", cluster.name},
                        {"holes", summary.holes},
                        {"window_seconds", std::chrono::duration<double>(summary.window).count()},
                        {"risks", verdict.risks},
                        {"protected", verdict.Protected()},
                        {"suspect", verdict.suspect},
                        {"quorum", verdict.quorum},
                        {"retention", RetentionJson(cluster.retention, status.retention)}};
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

int RunStatus(const Invocation& invocation) {
  Session session;
  std::vector<const config::Cluster*> clusters;
  const int opened = OpenForClusters(invocation, &session, &clusters);
  if (opened != kOk) return opened;
  nlohmann::json json = nlohmann::json::array();
  std::vector<std::vector<std::string>> rows = {
      {"CLUSTER", "RPO NOW", "NEWEST PROVEN POINT", "WINDOW", "STORES", "RETENTION", "STATE"}};
  std::string advice;
  std::vector<std::string> at_risk;
  int code = kOk;
  for (const config::Cluster* cluster : clusters) {
    session.cluster = cluster;
    Known known;
    const int loaded = LoadKnown(session, invocation.flags->Bool(kTrustAnySigner.name), &known);
    if (loaded != kOk) {
      code = loaded;
      rows.push_back({cluster->name, "?", "?", "?", "?", "?", "UNKNOWN: no store can be read"});
      json.push_back({{"cluster", cluster->name},
                      {"state", "unknown"},
                      {"protected", false},
                      {"risks", nlohmann::json::array({"no store can be read"})}});
      continue;
    }
    const ClusterStatus status = StatusOf(session, known);
    rows.push_back(StatusRow(*cluster, status));
    json.push_back(StatusJson(*cluster, status));
    if (!status.verdict.Protected()) at_risk.push_back(cluster->name);
    if (const auto& good = status.stores.last_good; good.has_value()) {
      advice +=
          fmt::format("\nThe last good point of {} is revision {} ({}):\n  {}\n", cluster->name,
                      good->revision, MomentText(good->time), RestoreCommandFor(session, *good));
    }
  }
  Print(session, json, [&] { return Table(rows) + advice; });
  if (code != kOk || at_risk.empty() || !invocation.flags->Bool("check")) return code;
  return Fail(kUnproven, fmt::format("not protected: {}", fmt::join(at_risk, ", ")));
}

}  // namespace

Command StatusCommand() {
  return {.name = "status",
          .usage = "[cluster] [--check]",
          .summary = "Show how well each cluster is protected",
          .flags = kStatusFlags,
          .run = RunStatus};
}

}  // namespace keeper
