// `audit`: who ran which command on this host, or on any host by the copies in the stores.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "ops/context.h"
#include "repository/audit.h"
#include "repository/audit_copies.h"
#include "repository/setup.h"

namespace ops {

struct AuditResult {
  std::vector<repository::AuditEntry> entries;  // oldest first
};
// Fails with kDamaged if a line was changed or removed.
absl::StatusOr<AuditResult> Audit(repository::Environment env, const config::Config& config);
nlohmann::json ToJson(const AuditResult& result);

struct StoredAuditResult {
  std::vector<repository::StoredAuditEntry> entries;  // oldest first
  absl::Status outcome;                               // of the first copy that cannot be read
};
absl::StatusOr<StoredAuditResult> StoredAudit(const Context& context);
nlohmann::json ToJson(const StoredAuditResult& result);

}  // namespace ops
