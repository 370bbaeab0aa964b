// A db file that fails its checksums: what to tell the operator, and how a lone member starts on
// what is left of it. The starting thread; blocking.
#pragma once

#include <string>

#include "absl/status/status.h"
#include "member/options.h"

namespace member {

// Adds the next step to a DataLoss about the db file; any other status stays as it is.
absl::Status WithDbAdvice(const absl::Status& status);

// Reads the whole db. Returns an error only if checksums prove damage.
absl::Status FindDbDamage(const MemberOptions& options);

// Reads the whole db that a peer has sent. Returns what would keep this member from opening it.
absl::Status VerifyReceivedDb(const MemberOptions& options, const std::string& path);

// Replaces a damaged db with its intact records, and keeps it as member/damaged.db. Does nothing to
// an intact db. A refusal changes no file, and a call after a crash resumes.
absl::Status SalvageDb(const MemberOptions& options);

}  // namespace member
