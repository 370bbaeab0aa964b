#include "ops/audit.h"

#include <nlohmann/json.hpp>
#include <set>

#include "base/status.h"
#include "base/time_text.h"
#include "ops/error.h"
#include "repository/named_records.h"
#include "repository/verdicts.h"

namespace ops {
namespace {

nlohmann::json AuditEntryJson(const repository::AuditEntry& entry) {
  nlohmann::json out = {{"at", base::Rfc3339(entry.at)},
                        {"who", entry.who},
                        {"command", entry.command},
                        {"outcome", entry.outcome}};
  repository::PutRestored(entry.restored, &out);
  return out;
}

}  // namespace

absl::StatusOr<AuditResult> Audit(repository::Environment env, const config::Config& config) {
  AuditResult result;
  ASSIGN_OR_RETURN(result.entries, repository::ReadAudit(env, config));
  return result;
}

nlohmann::json ToJson(const AuditResult& result) {
  nlohmann::json out = nlohmann::json::array();
  for (const repository::AuditEntry& entry : result.entries) out.push_back(AuditEntryJson(entry));
  return out;
}

absl::StatusOr<StoredAuditResult> StoredAudit(const Context& context) {
  const auto source = repository::OpenRecords(
      repository::Repository::Of(context.env, context.config, context.cluster),
      context.trust_any_signer);
  if (!source.ok()) return WithExit(kKey, source.status());
  const catalog::Time now = context.env.clock.Wall();
  std::set<std::string> named = repository::ReadVerdicts(*source, catalog::Time(0), now).records;
  std::erase_if(
      named, [](const std::string& name) { return !name.starts_with(ledger::kAuditFolderEnding); });
  repository::StoredAudit stored = repository::ReadAuditCopies(*source);
  for (const std::string& name :
       repository::MissingRecords(*source, named, catalog::Time(0), now, now)) {
    stored.failures.push_back(
        absl::DataLossError(name + ": this part of the audit log is missing"));
  }
  StoredAuditResult result{.entries = std::move(stored.entries)};
  for (const absl::Status& failure : stored.failures) {
    if (!result.outcome.ok()) context.messages.Warn(std::string(base::Message(failure)));
    result.outcome.Update(failure);
  }
  return result;
}

nlohmann::json ToJson(const StoredAuditResult& result) {
  nlohmann::json out = nlohmann::json::array();
  for (const repository::StoredAuditEntry& stored : result.entries) {
    out.push_back(AuditEntryJson(stored.entry));
    out.back().update({{"host", stored.host}, {"writer", stored.writer}});
  }
  return out;
}

}  // namespace ops
