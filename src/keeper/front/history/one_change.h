// Finds in the backups the change that `undelete --revert --change` names.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "history/objects.h"
#include "history/undelete.h"
#include "undelete/one_change.h"

namespace history {

struct FoundChange {
  undelete::OneChange change;
  std::string cluster_uid;  // that of kube-system; empty: unknown
};
// Fails with kUnproven where two histories of a timeline have the revision. `backups` has them all.
absl::Status CheckOneHistoryHas(const Context& context, const Backups& backups,
                                const std::string& timeline, int64_t revision);
// Fails with kGap unless the backups have that version and the very one before it.
absl::StatusOr<FoundChange> FindOneChange(const Context& context, const Backups& backups,
                                          const UndeleteRequest& request, ObjectReader& reader);

}  // namespace history
