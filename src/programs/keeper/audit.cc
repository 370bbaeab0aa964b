// audit: who ran which command.
#include "ops/audit.h"

#include "commands.h"

namespace keeper {
namespace {

std::string AuditTable(const ops::AuditResult& result) {
  std::vector<std::vector<std::string>> rows = {{"WHEN", "WHO", "COMMAND", "OUTCOME"}};
  for (const repository::AuditEntry& entry : result.entries) {
    rows.push_back({TimeText(entry.at), entry.who, entry.command,
                    entry.outcome.empty() ? "started" : entry.outcome});
  }
  return Table(rows);
}

int RunAudit(const Invocation& invocation) {
  Session session;
  const int opened = Open(invocation, &session);
  if (opened != kOk) return opened;
  const auto result = ops::Audit(session.env, session.config);
  if (!result.ok()) return Fail(result.status());
  return Print(session, ops::ToJson(*result), [&] { return AuditTable(*result); });
}

}  // namespace

Command AuditCommand() {
  return {.name = "audit",
          .usage = "",
          .summary = "Show who ran which command on this host",
          .run = RunAudit};
}

}  // namespace keeper
