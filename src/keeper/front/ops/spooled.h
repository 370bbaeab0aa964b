// Backups that this host has taken and no store has yet. Blocking.
#pragma once

#include "absl/status/status.h"
#include "catalog/plan.h"
#include "ops/context.h"

namespace ops {

// While the stores are full or refuse writes, their newest point may be hours older than this
// host's. Fails with kUnproven if later revisions have waited for longer than an upload takes.
absl::Status CheckSpoolHasNothingAfter(const Context& context, const catalog::RestorePoint& latest);

}  // namespace ops
