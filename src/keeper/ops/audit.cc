#include "ops/audit.h"

#include <nlohmann/json.hpp>

#include "base/status.h"
#include "base/time_text.h"

namespace ops {

absl::StatusOr<AuditResult> Audit(repository::Environment env, const config::Config& config) {
  AuditResult result;
  ASSIGN_OR_RETURN(result.entries, repository::ReadAudit(env, config));
  return result;
}

nlohmann::json ToJson(const AuditResult& result) {
  nlohmann::json out = nlohmann::json::array();
  for (const repository::AuditEntry& entry : result.entries) {
    out.push_back({{"at", base::Rfc3339(entry.at)},
                   {"who", entry.who},
                   {"command", entry.command},
                   {"outcome", entry.outcome}});
  }
  return out;
}

}  // namespace ops
