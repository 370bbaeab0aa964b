// report: how well each cluster was protected in a period.
#include "report/report.h"

#include <fmt/format.h>

#include <filesystem>
#include <system_error>

#include "base/status.h"
#include "commands.h"
#include "ops/host.h"
#include "report/forms.h"

namespace keeper {
namespace {

constexpr FlagSpec kReportFlags[] = {
    {.name = "since",
     .type = FlagType::kString,
     .default_value = "30d",
     .help = "from this long ago, or from this time"},
    {.name = "until", .help = "up to this long ago, or up to this time (default: now)"},
    {.name = "html", .help = "also write the report to this file, as one page with charts"},
};

int RunReport(const Invocation& invocation) {
  Session session;
  std::vector<const config::Cluster*> clusters;
  const int opened = OpenForClusters(invocation, &session, &clusters);
  if (opened != kOk) return opened;
  const engramctl::FlagSet& flags = session.flags();
  const auto period =
      report::ParsePeriod(flags.String("since"), flags.String("until"), session.env.clock.Wall());
  if (!period.ok()) return Fail(period.status());

  std::vector<ops::Context> contexts;
  for (const config::Cluster* cluster : clusters) {
    session.cluster = cluster;
    contexts.push_back(session.context());
  }
  const report::Report made = report::MakeReport(contexts, *period);
  if (const std::string& page = flags.String("html"); !page.empty()) {
    const std::string path = ops::AbsolutePath(page);
    // Renaming over /dev/stdout or a link would replace it.
    std::error_code error;
    const auto existing = std::filesystem::symlink_status(path, error);
    if (page == "-" || (std::filesystem::exists(existing) && !is_regular_file(existing)))
      return Fail(kUsage, fmt::format("--html {}: name a regular file", page));
    const absl::Status written =
        base::WriteFileAtomically(session.env.files, path, report::ReportHtml(made), 0644);
    if (!written.ok()) return Fail(kUsage, fmt::format("--html: {}", base::Message(written)));
  }
  Print(session, report::ReportJson(made), [&] { return report::ReportText(made); });
  return Fail(made.outcome);
}

}  // namespace

Command ReportCommand() {
  return {.name = "report",
          .usage = "[cluster] [--since T] [--until T] [--html FILE]",
          .summary = "Show how well each cluster was protected in a period",
          .flags = kReportFlags,
          .run = RunReport};
}

}  // namespace keeper
