// A report for a terminal, for programs and for a browser. The text and the page show the same
// tables. Pure functions; any thread.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "report/report.h"

namespace report {

// The first row names the columns. Cells are not escaped for any output.
struct Table {
  std::string title;
  std::vector<std::vector<std::string>> rows;
};
// "From T to T (30 d)".
std::string PeriodText(const Period& period);
// A row for each cluster.
Table SummaryTable(const Report& report);
// Those that have a row.
std::vector<Table> DetailTables(const ClusterReport& cluster);

std::string ReportText(const Report& report);
// Described in docs/keeper/json.md.
nlohmann::json ReportJson(const Report& report);
// One page without scripts, which loads nothing.
std::string ReportHtml(const Report& report);

}  // namespace report
