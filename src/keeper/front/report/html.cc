#include "text/html.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>

#include "report/forms.h"
#include "text/format.h"

namespace report {
namespace {

constexpr std::string_view kPageHead = R"(<!DOCTYPE html>
<html lang="en"><head><meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Backup report</title>
<style>
body{font:15px/1.45 system-ui,sans-serif;color:#1c2330;background:#fff;max-width:68em;margin:2em auto;padding:0 1em;print-color-adjust:exact}
h1{margin-bottom:0}h2{margin:2em 0 .3em;border-top:2px solid #1c2330;padding-top:.6em}h3{margin:1.4em 0 .3em;font-size:1em}
table{border-collapse:collapse;width:100%;font-size:14px;font-variant-numeric:tabular-nums}
td,th{border-bottom:1px solid #dde1e8;padding:.35em 1em .35em 0;text-align:left;vertical-align:top}
th{font-size:12px;color:#566074}td{overflow-wrap:anywhere}td.short{white-space:nowrap}.scrolls{overflow-x:auto}
.note{color:#566074;font-size:13px}
svg{width:100%;height:auto;break-inside:avoid}svg text{font-size:12px;fill:#566074}svg line{stroke:#dde1e8}
.good{fill:#7cc49a}.bad{fill:#c62828}.unknown{fill:#59616f}.rpo{fill:#7f9fd1}.passed{fill:#1e7a46}.restored{fill:#6a3fb5}
</style></head><body>
)";

constexpr std::string_view kPageNotes =
    "<p class=\"note\">Computed from the signed records in the stores. A cluster is at risk while "
    "one of its keepers says so, or is silent for over 3 minutes while another reports. Time for "
    "which no keeper has a record is unknown, and does not count as protected. The worst RPO is an "
    "upper bound for the time that has records. All times are UTC.</p>\n";

// The chart, in the units of its view box.
constexpr double kPlotLeft = 80, kPlotWidth = 910;
constexpr double kMarksY = 12, kStripY = 24, kStripHeight = 26;
constexpr double kRpoBottom = 170, kRpoHeight = 104;
constexpr double kRpoSecondsMin = 0.3, kRpoSecondsMax = 7 * 86400;  // the scale is logarithmic

double RpoBarHeight(base::Duration rpo) {
  const double seconds =
      std::clamp(std::chrono::duration<double>(rpo).count(), 0.4, kRpoSecondsMax);
  return kRpoHeight * std::log(seconds / kRpoSecondsMin) /
         std::log(kRpoSecondsMax / kRpoSecondsMin);
}

// Between two labels of the time axis: a round length, of which the period has 7 at most.
base::Duration AxisStepOf(const Period& period) {
  constexpr int64_t kSeconds[] = {1,   2,    5,    15,   30,    60,    120,  300,
                                  900, 1800, 3600, 7200, 10800, 21600, 43200};
  const base::Duration least = period.Length() / 7;
  for (const int64_t seconds : kSeconds) {
    if (std::chrono::seconds(seconds) >= least) return std::chrono::seconds(seconds);
  }
  return std::chrono::ceil<std::chrono::days>(least);
}

// A time of day has its date at midnight, and if it is the first.
std::string AxisLabelOf(catalog::Time at, base::Duration step, bool first) {
  const std::string whole = text::TimeText(at);
  std::string date = whole.substr(0, 10);
  if (step >= std::chrono::days(1)) return date;
  const std::string time = whole.substr(11, step < std::chrono::minutes(1) ? 8 : 5);
  return first || at % std::chrono::days(1) == base::Duration(0) ? date + " " + time : time;
}

class Chart {
 public:
  explicit Chart(const Period& period) : period_(period) {}

  std::string Of(const ClusterReport& cluster) && {
    const Protection& protection = cluster.protection;
    AddAxes();
    AddBar("good", period_, kStripY, kStripHeight, "protected");
    for (const Period& time : protection.unknown)
      AddBar("unknown", time, kStripY, kStripHeight, "Unknown. " + PeriodText(time));
    for (const TimeAtRisk& time : protection.at_risk)
      AddBar("bad", time.period, kStripY, kStripHeight, "At risk. " + PeriodText(time.period));
    for (const Day& day : protection.days) {
      if (!day.worst_rpo.has_value()) continue;
      const double height = RpoBarHeight(*day.worst_rpo);
      const base::Duration margin = day.period.Length() / 10;
      AddBar("rpo", {day.period.from + margin, day.period.to - margin}, kRpoBottom - height, height,
             fmt::format("{}: worst RPO {}", DateText(day), text::SpanText(*day.worst_rpo)));
    }
    for (const repository::RecordedDrill& drill : cluster.drills) {
      AddMark(drill.passed ? kPassedMark : kFailedMark, XOf(drill.began), kMarksY,
              "Drill, " + text::TimeText(drill.began));
    }
    for (const Restoration& one : cluster.restorations)
      AddMark(kRestoredMark, XOf(one.at), kMarksY, one.action + ", " + text::TimeText(one.at));
    AddLegend();
    return fmt::format(
        "<svg viewBox=\"0 0 1000 218\" role=\"img\" aria-label=\"State and worst RPO of {} over "
        "time\">\n{}</svg>\n",
        text::EscapeHtml(cluster.cluster), svg_);
  }

 private:
  struct Mark {
    std::string_view style, path;  // from its centre
  };
  static constexpr Mark kPassedMark = {"passed", "m-4 0a4 4 0 1 0 8 0a4 4 0 1 0 -8 0"};
  static constexpr Mark kFailedMark = {"bad", "m0 -7l7 12h-14z"};
  static constexpr Mark kRestoredMark = {"restored", "m0 -7l6 7l-6 7l-6 -7z"};
  static constexpr std::string_view kSquare = "m-6 -6h12v12h-12z";

  static std::string DateText(const Day& day) {
    return text::TimeText(day.period.from).substr(0, 10);
  }

  double XOf(catalog::Time at) const {
    return kPlotLeft + kPlotWidth * static_cast<double>((at - period_.from).count()) /
                           static_cast<double>(period_.Length().count());
  }

  // Even a minute in a year must show.
  void AddBar(std::string_view style, const Period& time, double y, double height,
              const std::string& title) {
    svg_ += fmt::format(
        "<rect class=\"{}\" x=\"{:.1f}\" y=\"{:.1f}\" width=\"{:.1f}\" height=\"{:.1f}\">"
        "<title>{}</title></rect>\n",
        style, XOf(time.from), y, std::max(1.5, XOf(time.to) - XOf(time.from)), height,
        text::EscapeHtml(title));
  }

  void AddMark(const Mark& mark, double x, double y, const std::string& title) {
    svg_ += fmt::format("<path class=\"{}\" d=\"M{:.1f} {:.1f}{}\"><title>{}</title></path>\n",
                        mark.style, x, y, mark.path, text::EscapeHtml(title));
  }

  void AddLabel(double x, double y, std::string_view anchor, std::string_view label) {
    svg_ += fmt::format("<text x=\"{:.1f}\" y=\"{:.1f}\" text-anchor=\"{}\">{}</text>\n", x, y + 4,
                        anchor, label);
  }

  void AddLine(double x1, double y1, double x2, double y2) {
    svg_ += fmt::format("<line x1=\"{:.1f}\" y1=\"{:.1f}\" x2=\"{:.1f}\" y2=\"{:.1f}\"/>\n", x1, y1,
                        x2, y2);
  }

  void AddAxes() {
    AddLabel(kPlotLeft - 8, kStripY + kStripHeight / 2, "end", "State");
    for (const int64_t seconds : {1, 60, 3600, 86400}) {
      const double y = kRpoBottom - RpoBarHeight(std::chrono::seconds(seconds));
      AddLine(kPlotLeft, y, kPlotLeft + kPlotWidth, y);
      AddLabel(kPlotLeft - 8, y, "end", "RPO " + text::SpanText(std::chrono::seconds(seconds)));
    }
    const base::Duration step = AxisStepOf(period_);
    const base::Duration round = std::min<base::Duration>(step, std::chrono::days(1));
    const catalog::Time first = period_.from + (round - period_.from % round) % round;
    for (catalog::Time at = first; at < period_.to; at += step) {
      const double x = XOf(at);
      AddLine(x, kStripY + kStripHeight, x, kRpoBottom + 6);
      if (x < kPlotLeft + kPlotWidth - 50)
        AddLabel(x, kRpoBottom + 14, "middle", AxisLabelOf(at, step, at == first));
    }
  }

  void AddLegend() {
    const std::pair<Mark, std::string> entries[] = {
        {{"good", kSquare}, "protected"},  {{"bad", kSquare}, "at risk"},
        {{"unknown", kSquare}, "unknown"}, {{"rpo", kSquare}, "worst RPO of a day"},
        {kPassedMark, "drill passed"},     {kFailedMark, "drill failed"},
        {kRestoredMark, "restore"}};
    double x = kPlotLeft + 6;
    for (const auto& [mark, name] : entries) {
      AddMark(mark, x, 208, name);
      AddLabel(x + 12, 208, "start", name);
      x += 42 + 6.5 * static_cast<double>(name.size());
    }
  }

  const Period period_;
  std::string svg_;
};

std::string TableHtml(const Table& table) {
  constexpr size_t kUnwrappedBytesMax = 24;
  std::string out = "<div class=\"scrolls\"><table>\n";
  for (const std::vector<std::string>& row : table.rows) {
    out += "<tr>";
    for (const std::string& cell : row) {
      const std::string escaped = text::EscapeHtml(cell);
      out +=
          &row == &table.rows.front()
              ? "<th>" + escaped + "</th>"
              : fmt::format("<td{}>{}</td>",
                            cell.size() <= kUnwrappedBytesMax ? " class=\"short\"" : "", escaped);
    }
    out += "</tr>\n";
  }
  return out + "</table></div>\n";
}

}  // namespace

std::string ReportHtml(const Report& report) {
  std::string out = fmt::format("{}<h1>Backup report</h1>\n<p>{}. Made {}.</p>\n{}{}", kPageHead,
                                PeriodText(report.period), text::TimeText(report.made),
                                TableHtml(SummaryTable(report)), kPageNotes);
  for (const ClusterReport& cluster : report.clusters) {
    out += fmt::format("<h2>{}</h2>\n{}", text::EscapeHtml(cluster.cluster),
                       Chart(report.period).Of(cluster));
    for (const Table& table : DetailTables(cluster))
      out += fmt::format("<h3>{}</h3>\n{}", table.title, TableHtml(table));
  }
  return out + "</body></html>\n";
}

}  // namespace report
