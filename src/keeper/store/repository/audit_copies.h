// Copies of the audit log in a cluster's stores, which outlast the host and show what its own log
// no longer does. Format: docs/keeper/formats.md. Blocking; any thread, also beside other
// processes.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "repository/audit.h"
#include "repository/dated_records.h"
#include "repository/repository.h"

namespace repository {

// Stores the entries that a store lacks, and deletes the copies that those replace. Each store is
// tried; the error is that of the first that failed.
absl::Status CopyAudit(const Repository& repository);

struct StoredAuditEntry {
  std::string writer;
  std::string host;
  AuditEntry entry;
};
struct StoredAudit {
  std::vector<StoredAuditEntry> entries;  // oldest first
  // For each store that cannot be listed, and each copy that no store has readable.
  std::vector<absl::Status> failures;
};
struct AuditWanted {
  catalog::Time since{0};  // some earlier entries may come too
  bool only_restores = false;
};
StoredAudit ReadAuditCopies(const RecordSource& source, const AuditWanted& wanted = {});

// The copies that a later one follows and that no store has, by the beginnings of their whole
// names. Needs no identity.
std::vector<std::string> MissingAuditCopies(const RecordSource& source);

}  // namespace repository
