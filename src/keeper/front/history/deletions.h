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
  catalog::Timeline timeline;
  int64_t loaded_revision = 0;  // none of the versions is from a state before it
  ObjectFilter filter;
  // The named object was created again after the deletion that was found, and the backups end with
  // it alive.
  bool alive_again = false;
  // For a revert of the last change: the metadata of the newest version in the backups. Else null.
  nlohmann::json newest_metadata;

  // Whether it has the selected type, name and namespace. A release reaches beyond its namespace.
  bool InScope(const kube::ObjectKey& key) const;
};

// Also sets the revisions of `result`.
absl::StatusOr<Deletions> FindDeletions(const Context& context, const Backups& backups,
                                        const UndeleteRequest& request, ObjectReader& reader,
                                        UndeleteResult* result);

// The objects of a restore point that can matter to an undelete with this filter.
absl::StatusOr<undelete::Versions> LoadVersions(const Context& context, const Backups& backups,
                                                const catalog::RestorePoint& point,
                                                const ObjectReader& reader,
                                                const ObjectFilter& filter);

// `reader` outlives the result.
undelete::Reader VersionReader(ObjectReader& reader);

}  // namespace history
