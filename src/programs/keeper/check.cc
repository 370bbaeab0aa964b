// check: whether everything that backups need works.
#include "check.h"

#include "commands.h"

namespace keeper {
namespace {

int RunChecks(const Invocation& invocation) {
  Session session;
  std::vector<const config::Cluster*> clusters;
  const int opened = OpenForClusters(invocation, &session, &clusters);
  if (opened != kOk) return opened;
  const ops::CheckResult result =
      ops::Check(session.env, session.config,
                 {.clusters = clusters, .config_warnings = session.config_warnings});
  Print(session, ops::ToJson(result), [&] { return ChecksTable(result); });
  return Fail(result.outcome());
}

}  // namespace

std::string ChecksTable(const ops::CheckResult& result) {
  std::vector<std::vector<std::string>> rows;
  rows.reserve(result.lines().size());
  for (const ops::CheckResult::Line& line : result.lines())
    rows.push_back({line.result, line.what, line.text});
  return Table(rows);
}

Command CheckCommand() {
  return {.name = "check",
          .usage = "[cluster]",
          .summary = "Test a new or changed configuration, with its keys, clusters and stores",
          .run = RunChecks};
}

}  // namespace keeper
