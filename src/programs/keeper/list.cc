// list, describe, windows: what the catalog holds.
#include "ops/list.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <set>
#include <utility>

#include "base/status.h"
#include "catalog/breaks.h"
#include "commands.h"
#include "each_cluster.h"

namespace keeper {
namespace {

constexpr FlagSpec kTrustFlags[] = {
    kTrustAnySigner,
};
constexpr FlagSpec kListFlags[] = {
    {.name = "all",
     .type = FlagType::kBool,
     .help = "include segments, roll-ups and pruned objects"},
    kTrustAnySigner,
};

std::string StateOf(const catalog::Object& o) {
  if (o.pruned) return "pruned";
  if (!o.Available()) return "MISSING";
  if (!o.suspect.empty()) return "SUSPECT";
  if (catalog::TakenWithoutQuorum(o)) return "NO QUORUM";
  if (o.kind == catalog::Kind::kFull) return o.Proven() ? "proven" : "not proven";
  return "stored";
}

std::string ListTable(const ops::ListResult& result) {
  std::vector<std::vector<std::string>> rows = {
      {"TAKEN", "KIND", "REVISIONS", "SIZE", "STORED", "STORES", "STATE", "NAME"}};
  for (const catalog::Object& o : result.objects) {
    const std::set<std::string>& stores = o.stores;
    rows.push_back({TimeText(o.last_seen.to),
                    o.kind == catalog::Kind::kFull ? "snapshot" : catalog::KindName(o.kind),
                    fmt::format("{}–{}", o.first_revision, o.last_revision),
                    SizeText(o.plain_bytes), SizeText(o.stored_bytes),
                    stores.empty() ? "-" : fmt::format("{}", fmt::join(stores, ",")),
                    StateOf(o) + (o.pinned ? ", pinned" : ""), o.name});
  }
  return Table(rows);
}

std::string WindowsTable(const ops::WindowsResult& result) {
  std::vector<std::vector<std::string>> rows = {
      {"FROM", "TO", "REVISIONS", "TIMELINE", "EVENTS", "SNAPSHOTS", "NOTE"}};
  for (const catalog::TimelineWindows& timeline : result.timelines) {
    std::vector<std::pair<int64_t, std::vector<std::string>>> lines;
    for (const catalog::Window& w : timeline.windows) {
      std::string note = "every revision restorable";
      if (w.suspect_fulls > 0) note += fmt::format("; SUSPECT snapshots: {}", w.suspect_fulls);
      lines.push_back({w.first_revision,
                       {TimeText(w.from), TimeText(w.to),
                        fmt::format("{}–{}", w.first_revision, w.last_revision),
                        timeline.timeline.Name(), CountText(w.events), CountText(w.fulls), note}});
    }
    for (const catalog::Gap& g : timeline.holes) {
      lines.push_back({g.first_revision,
                       {TimeText(g.from), TimeText(g.to),
                        fmt::format("{}–{}", g.first_revision, g.last_revision),
                        timeline.timeline.Name(), "—", "—", "GAP: " + g.why}});
    }
    std::stable_sort(lines.begin(), lines.end(),
                     [](const auto& a, const auto& b) { return a.first < b.first; });
    for (auto& [revision, row] : lines) rows.push_back(std::move(row));
  }
  return Table(rows);
}

int RunList(const Invocation& invocation) {
  return RunForEachCluster(invocation, [](const Session& session) -> absl::StatusOr<Shown> {
    ASSIGN_OR_RETURN(const auto result,
                     ops::List(session.context(), {.all = session.flags().Bool("all")}));
    return Shown{ops::ToJson(result), ListTable(result)};
  });
}

int RunDescribe(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session, /*words=*/1);
  if (opened != kOk) return opened;
  const auto result = ops::Describe(session.context(), session.words[0]);
  if (!result.ok()) return Fail(result.status());
  if (session.output == Output::kTable) session.output = Output::kYaml;
  return Print(session, ops::ToJson(*result), {});
}

int RunWindows(const Invocation& invocation) {
  return RunForEachCluster(invocation, [](const Session& session) -> absl::StatusOr<Shown> {
    ASSIGN_OR_RETURN(const auto result, ops::Windows(session.context()));
    return Shown{ops::ToJson(result), WindowsTable(result)};
  });
}

}  // namespace

Command ListCommand() {
  return {.name = "list",
          .usage = "[cluster]",
          .summary = "List the backups of a cluster",
          .flags = kListFlags,
          .run = RunList};
}
Command DescribeCommand() {
  return {.name = "describe",
          .usage = "[cluster] <point>",
          .summary = "Show the details of one backup",
          .flags = kTrustFlags,
          .run = RunDescribe};
}
Command WindowsCommand() {
  return {.name = "windows",
          .usage = "[cluster]",
          .summary = "Show which revisions and times can be restored, and the gaps",
          .flags = kTrustFlags,
          .run = RunWindows};
}

}  // namespace keeper
