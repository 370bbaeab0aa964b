// Finds in the backups what an undelete is to restore.
#pragma once

#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "history/objects.h"
#include "history/undelete.h"
#include "undelete/plan.h"

namespace history {

struct Deletions {
  undelete::Versions versions;
  undelete::Selection selection;
  // The named object was created again after the deletion that was found, and the backups end with
  // it alive.
  bool alive_again = false;
  // For a revert of the last change: the metadata of the newest version in the backups. Else null.
  nlohmann::json newest_metadata;
};

// Also sets the revisions of `result`.
absl::StatusOr<Deletions> FindDeletions(const Context& context, const Backups& backups,
                                        const UndeleteRequest& request, ObjectReader& reader,
                                        UndeleteResult* result);

// `reader` outlives the result.
undelete::Reader VersionReader(ObjectReader& reader);

}  // namespace history
