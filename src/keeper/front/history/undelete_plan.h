// Makes the plan of an undelete from what FindDeletions has found, and from what the backups know
// of the time since.
#pragma once

#include "absl/status/statusor.h"
#include "history/deletions.h"
#include "undelete/plan.h"

namespace history {

absl::StatusOr<undelete::Plan> PlanUndelete(const Context& context, const Backups& backups,
                                            const UndeleteRequest& request,
                                            const Deletions& deletions, ObjectReader& reader);

}  // namespace history
