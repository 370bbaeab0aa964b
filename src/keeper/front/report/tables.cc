#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "absl/numeric/int128.h"
#include "base/status.h"
#include "report/forms.h"
#include "text/escape.h"
#include "text/format.h"
#include "text/table.h"

namespace report {
namespace {

// With the hours of a long time too, which text::SpanText leaves out.
std::string LengthText(base::Duration span) {
  if (span == base::Duration(0)) return "none";
  if (span < std::chrono::hours(48)) return text::SpanText(span);
  const int64_t minutes = span / std::chrono::minutes(1);
  std::string out = fmt::format("{} d", minutes / 1440);
  if (minutes / 60 % 24 > 0) out += fmt::format(" {} h", minutes / 60 % 24);
  if (minutes % 60 > 0) out += fmt::format(" {} m", minutes % 60);
  return out;
}

std::string OptionalLengthText(const std::optional<base::Duration>& span) {
  if (!span.has_value()) return "-";
  return *span == base::Duration(0) ? "0 s" : LengthText(*span);
}

// Rounded down, so that only a period without any other time shows 100.
std::string ShareText(base::Duration part, base::Duration whole) {
  const auto thousandths =
      static_cast<int64_t>(absl::int128(part.count()) * 100'000 / whole.count());
  return fmt::format("{}.{:03}%", thousandths / 1000, thousandths % 1000);
}

std::string WorstRpoText(const Protection& protection) {
  const std::string worst = OptionalLengthText(protection.worst_rpo);
  if (protection.without_rpo_for == base::Duration(0)) return worst;
  return fmt::format("{} (not known for {})", worst, LengthText(protection.without_rpo_for));
}

std::string DrillsText(const std::vector<repository::RecordedDrill>& drills) {
  if (drills.empty()) return "none";
  const auto passed = std::ranges::count(drills, true, &repository::RecordedDrill::passed);
  return fmt::format("{} of {} passed", passed, drills.size());
}

Table RisksTable(const Protection& protection) {
  Table table{"At risk", {{"FROM", "TO", "FOR", "KEEPERS", "CAUSE"}}};
  for (const TimeAtRisk& time : protection.at_risk) {
    std::vector<std::string> when = {text::TimeText(time.period.from),
                                     text::TimeText(time.period.to),
                                     LengthText(time.period.Length())};
    for (const RiskCause& cause : time.causes) {
      table.rows.push_back({when[0], when[1], when[2],
                            fmt::format("{}", fmt::join(cause.keepers, ", ")), cause.text});
      when.assign(when.size(), "");
    }
  }
  return table;
}

Table UnknownTable(const Protection& protection) {
  Table table{"Unknown, since no keeper has a record", {{"FROM", "TO", "FOR"}}};
  for (const Period& time : protection.unknown) {
    table.rows.push_back(
        {text::TimeText(time.from), text::TimeText(time.to), LengthText(time.Length())});
  }
  return table;
}

Table DrillsTable(const ClusterReport& cluster) {
  Table table{"Drills", {{"BEGAN", "RESULT", "RTO", "RPO", "REVISION"}}};
  for (const repository::RecordedDrill& drill : cluster.drills) {
    table.rows.push_back({text::TimeText(drill.began), drill.passed ? "passed" : "FAILED",
                          drill.passed ? text::SpanText(drill.rto) : "-",
                          OptionalLengthText(drill.rpo),
                          drill.revision == 0 ? "-" : std::to_string(drill.revision)});
  }
  return table;
}

Table RestorationsTable(const ClusterReport& cluster) {
  Table table{"Restores, undeletes and recoveries",
              {{"WHEN", "ACTION", "RESULT", "BY", "RESTORED", "DETAILS"}}};
  for (const Restoration& one : cluster.restorations) {
    std::vector<std::string> details;
    if (!one.command.empty()) details.push_back(one.command);
    if (one.rto.has_value()) details.push_back("RTO " + text::SpanText(*one.rto));
    if (one.rpo.has_value()) details.push_back("RPO at most " + OptionalLengthText(one.rpo));
    if (!one.loss.empty()) details.push_back((one.rpo.has_value() ? "lost: " : "") + one.loss);
    const char* const result = one.succeeded ? "done" : "FAILED";
    table.rows.push_back({text::TimeText(one.at), one.action, one.ended ? result : "unknown",
                          one.who, one.what, fmt::format("{}", fmt::join(details, "; "))});
  }
  return table;
}

Table ProblemsTable(const ClusterReport& cluster) {
  constexpr size_t kShownMax = 10;
  Table table{"Not read, so this report may be incomplete", {{"PROBLEM"}}};
  for (size_t i = 0; i < std::min(cluster.problems.size(), kShownMax); ++i)
    table.rows.push_back({std::string(base::Message(cluster.problems[i]))});
  if (cluster.problems.size() > kShownMax) {
    table.rows.push_back(
        {fmt::format("and {} more, which -o json lists", cluster.problems.size() - kShownMax)});
  }
  return table;
}

}  // namespace

std::string PeriodText(const Period& period) {
  return fmt::format("From {} to {} ({})", text::TimeText(period.from), text::TimeText(period.to),
                     LengthText(period.Length()));
}

Table SummaryTable(const Report& report) {
  Table table{"Summary",
              {{"CLUSTER", "PROTECTED", "AT RISK", "UNKNOWN", "WORST RPO", "DRILLS", "RESTORES"}}};
  for (const ClusterReport& cluster : report.clusters) {
    const Protection& protection = cluster.protection;
    table.rows.push_back({cluster.cluster,
                          ShareText(protection.protected_for, report.period.Length()),
                          LengthText(protection.at_risk_for), LengthText(protection.unknown_for),
                          WorstRpoText(protection), DrillsText(cluster.drills),
                          fmt::format("{}{}", cluster.restorations.size(),
                                      cluster.problems.empty() ? "" : " (incomplete)")});
  }
  return table;
}

std::vector<Table> DetailTables(const ClusterReport& cluster) {
  std::vector<Table> tables = {ProblemsTable(cluster), RisksTable(cluster.protection),
                               UnknownTable(cluster.protection), DrillsTable(cluster),
                               RestorationsTable(cluster)};
  std::erase_if(tables, [](const Table& table) { return table.rows.size() == 1; });
  return tables;
}

std::string ReportText(const Report& report) {
  std::string out = PeriodText(report.period) + "\n\n" + text::Table(SummaryTable(report).rows);
  for (const ClusterReport& cluster : report.clusters) {
    for (const Table& table : DetailTables(cluster)) {
      out += fmt::format("\n{}. {}:\n{}", text::Escape(cluster.cluster), table.title,
                         text::Table(table.rows));
    }
  }
  return out;
}

}  // namespace report
