// `audit`: who ran which command on this host.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "repository/audit.h"
#include "repository/setup.h"

namespace ops {

struct AuditResult {
  std::vector<repository::AuditEntry> entries;  // oldest first
};
// Fails with kDamaged if a line was changed or removed.
absl::StatusOr<AuditResult> Audit(repository::Environment env, const config::Config& config);
nlohmann::json ToJson(const AuditResult& result);

}  // namespace ops
