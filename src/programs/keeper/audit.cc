// audit: who ran which command.
#include "ops/audit.h"

#include "base/status.h"
#include "commands.h"
#include "each_cluster.h"
#include "repository/repository.h"
#include "source.h"

namespace keeper {
namespace {

constexpr FlagSpec kAuditFlags[] = {
    {.name = "stored",
     .type = FlagType::kBool,
     .help = "read the copies in the stores, of every host"},
};

std::vector<std::string> AuditRow(const repository::AuditEntry& entry) {
  return {TimeText(entry.at), entry.who, entry.command,
          (entry.outcome.empty() ? "started" : entry.outcome) +
              (entry.restored.what.empty() ? "" : ", restored " + entry.restored.what)};
}

std::string AuditTable(const ops::AuditResult& result) {
  std::vector<std::vector<std::string>> rows = {{"WHEN", "WHO", "COMMAND", "OUTCOME"}};
  for (const repository::AuditEntry& entry : result.entries) rows.push_back(AuditRow(entry));
  return Table(rows);
}

std::string AuditTable(const ops::StoredAuditResult& result) {
  std::vector<std::vector<std::string>> rows = {{"WHEN", "HOST", "WHO", "COMMAND", "OUTCOME"}};
  for (const repository::StoredAuditEntry& stored : result.entries) {
    std::vector<std::string>& row = rows.emplace_back(AuditRow(stored.entry));
    row.insert(row.begin() + 1, stored.host);
  }
  return Table(rows);
}

int RunStoredAudit(const Invocation& invocation) {
  return RunForEachCluster(invocation, [](const Session& session) -> absl::StatusOr<Shown> {
    ASSIGN_OR_RETURN(const auto result, ops::StoredAudit(session.context()));
    return Shown{ops::ToJson(result), AuditTable(result), result.outcome};
  });
}

int RunAudit(const Invocation& invocation) {
  if (invocation.flags->Bool("stored") || HasNoConfigFile(invocation))
    return RunStoredAudit(invocation);
  Session session;
  const int opened = Open(invocation, &session);
  if (opened != kOk) return opened;
  const auto result = ops::Audit(session.env, session.config);
  if (!result.ok()) return Fail(result.status());
  return Print(session, ops::ToJson(*result), [&] { return AuditTable(*result); });
}

}  // namespace

int EndAndCopyAudit(const Session& session, int code) {
  if (code != kOk || !repository::MayRecord(session.env, session.config)) return code;
  AuditEnd(code);
  const absl::Status copied = repository::CopyAudit(
      repository::Repository::Of(session.env, session.config, *session.cluster));
  if (!copied.ok())
    Warn(fmt::format("cannot update the copy of the audit log: {}", base::Message(copied)));
  return code;
}

Command AuditCommand() {
  return {.name = "audit",
          .usage = "[cluster]",
          .summary = "Show who ran which command",
          .flags = kAuditFlags,
          .run = RunAudit};
}

}  // namespace keeper
