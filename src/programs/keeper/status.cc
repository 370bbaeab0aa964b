// status: whether each cluster is protected.
#include "ops/status.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "catalog/schedule.h"
#include "commands.h"
#include "ops/each_cluster.h"
#include "ops/store_state.h"
#include "text/escape.h"

namespace keeper {
namespace {

constexpr FlagSpec kStatusFlags[] = {
    {.name = "check",
     .type = FlagType::kBool,
     .help = "exit with status 7 unless every cluster is protected"},
    kTrustAnySigner,
};

std::string RetentionText(const ops::StatusResult& status) {
  const agent::RetentionRun& last = status.retention;
  if (status.retention_every == base::Duration(0)) return "manual";
  if (!last.stopped.empty()) return "STOPPED at the last run: " + last.stopped;
  if (last.at == catalog::Time(0)) return "not yet run";
  const base::Duration left =
      catalog::NextDue(status.now, last.at, status.retention_every) - status.now;
  return fmt::format("{} ago, next {}", SpanText(std::max(base::Duration(0), status.now - last.at)),
                     left <= base::Duration(0) ? "now" : "in " + SpanText(left));
}

std::vector<std::string> StatusRow(const ops::StatusResult& status) {
  const agent::StoreSummary& summary = status.stores;
  const agent::Verdict& verdict = status.verdict;
  std::string stores;
  for (const std::string& name : status.store_names) {
    const std::string_view state = ops::StoreState(summary, name);
    stores +=
        fmt::format("{}{} {}", stores.empty() ? "" : "  ", name, state == "down" ? "DOWN" : state);
  }
  return {status.cluster,
          verdict.rpo.has_value() ? SpanText(*verdict.rpo) : "-",
          verdict.proof,
          fmt::format("{}, {} gap{}", SpanText(summary.window),
                      summary.holes == 0 ? "no" : std::to_string(summary.holes),
                      summary.holes == 1 ? "" : "s"),
          stores,
          RetentionText(status),
          verdict.Protected() ? "protected" : "at risk"};
}

std::vector<std::string> FleetRow(const ops::StatusResult& status) {
  const agent::Verdict& verdict = status.verdict;
  const std::vector<agent::KeeperState>& keepers = status.stores.keepers;
  std::string drill = "none";
  if (verdict.drill.has_value()) {
    drill = fmt::format("{} {} ago", verdict.drill->passed ? "passed" : "failed",
                        SpanText(status.now - verdict.drill->began));
  }
  return {status.cluster, verdict.Protected() ? "protected" : "at risk",
          verdict.rpo.has_value() ? SpanText(*verdict.rpo) : "-",
          keepers.empty()
              ? "none recorded"
              : fmt::format("{} of {}", std::ranges::count_if(keepers, &agent::KeeperState::Runs),
                            keepers.size()),
          drill};
}

// Each keeper's own verdict, unless all say the same as the cluster's row: protected.
std::string KeepersText(const ops::StatusResult& status) {
  const std::vector<agent::KeeperState>& keepers = status.stores.keepers;
  const auto is_well = [](const agent::KeeperState& keeper) {
    return keeper.state == agent::KeeperState::kProtected;
  };
  if (!status.verdict.by_keepers || std::ranges::all_of(keepers, is_well)) return "";
  std::vector<std::vector<std::string>> rows = {{"KEEPER", "ID", "SAYS", "RPO", "LAST HEARD"}};
  for (const agent::KeeperState& keeper : keepers) {
    rows.push_back({keeper.Name(), keeper.writer, std::string(keeper.StateText()),
                    keeper.Runs() && keeper.rpo.has_value() ? SpanText(*keeper.rpo) : "-",
                    SpanText(status.now - keeper.at) + " ago"});
  }
  return fmt::format("\nThe keepers of {}:\n{}", status.cluster, Table(rows));
}

// A distant bucket takes a second or more for each, so they are read side by side.
std::vector<absl::StatusOr<ops::StatusResult>> StatusOfEach(
    const std::vector<const config::Cluster*>& clusters, Session* session) {
  std::vector<ops::Context> contexts;
  for (const config::Cluster* cluster : clusters) {
    session->cluster = cluster;
    contexts.push_back(session->context());
  }
  std::vector<absl::StatusOr<ops::StatusResult>> results(clusters.size());
  ops::ForEachCluster(contexts.size(), [&](size_t i) { results[i] = ops::Status(contexts[i]); });
  return results;
}

std::string RisksText(const ops::StatusResult& status) {
  if (status.verdict.Protected()) return "";
  std::string lines = fmt::format("\n{} is at risk:\n", status.cluster);
  for (size_t i = 0; i < status.verdict.risks.size(); ++i) {
    lines += fmt::format("- {}\n", text::Escape(status.verdict.risks[i].Text()));
    if (!status.remedies[i].empty()) lines += fmt::format("    {}\n", status.remedies[i]);
  }
  return lines;
}

int RunStatus(const Invocation& invocation) {
  Session session;
  std::vector<const config::Cluster*> clusters;
  const int opened = OpenForClusters(invocation, &session, &clusters);
  if (opened != kOk) return opened;

  nlohmann::json json = nlohmann::json::array();
  std::vector<std::vector<std::string>> rows = {
      {"CLUSTER", "RPO NOW", "PROOF", "WINDOW", "STORES", "RETENTION", "STATE"}};
  std::vector<std::vector<std::string>> fleet = {
      {"CLUSTER", "STATE", "RPO", "KEEPERS", "LAST DRILL"}};
  bool by_keepers = false;
  std::string advice;
  std::vector<std::string> at_risk;
  int code = kOk;
  const auto statuses = StatusOfEach(clusters, &session);
  for (size_t i = 0; i < clusters.size(); ++i) {
    const config::Cluster* const cluster = clusters[i];
    const absl::StatusOr<ops::StatusResult>& status = statuses[i];
    if (!status.ok()) {
      code = Fail(status.status());
      const std::string why = code == kKey ? "the keys cannot be used" : "no store can be read";
      rows.push_back({cluster->name, "?", "?", "?", "?", "?", "UNKNOWN: " + why});
      fleet.push_back({cluster->name, "UNKNOWN: " + why, "?", "?", "?"});
      json.push_back(ops::UnknownStatusJson(cluster->name, why));
      continue;
    }
    rows.push_back(StatusRow(*status));
    fleet.push_back(FleetRow(*status));
    by_keepers = by_keepers || status->verdict.by_keepers;
    json.push_back(ops::ToJson(*status));
    if (!status->verdict.Protected()) at_risk.push_back(cluster->name);
    advice += RisksText(*status) + KeepersText(*status);
    for (const std::string& line : status->passed_over) {
      advice +=
          fmt::format("\nEndpoint of {} passed over: {}\n", cluster->name, text::Escape(line));
    }
    for (const auto& [alarm, undo] : status->mass_deletions) {
      advice += fmt::format("\nMASS DELETION in {}: {}. To get them back:\n  {}\n", cluster->name,
                            text::Escape(changes::AlarmText(alarm)), fmt::join(undo, "\n  "));
    }
    if (const auto& good = status->stores.last_good; good.has_value()) {
      advice +=
          fmt::format("\nThe last good point of {} is revision {} ({}):\n  {}\n", cluster->name,
                      good->revision, TimeText(good->time), status->restore_last_good);
    }
  }

  Print(session, json, [&] { return Table(by_keepers ? fleet : rows) + advice; });
  if (code != kOk || at_risk.empty() || !invocation.flags->Bool("check")) return code;
  return Fail(kUnproven, fmt::format("not protected: {}", fmt::join(at_risk, ", ")));
}

}  // namespace

Command StatusCommand() {
  return {.name = "status",
          .usage = "[cluster] [--check]",
          .summary = "Show whether each cluster is protected",
          .flags = kStatusFlags,
          .run = RunStatus};
}

}  // namespace keeper
