// The versions that History lists: how they follow each other, and each one whole.
#pragma once

#include <cstdint>
#include <nlohmann/json.hpp>
#include <string>

#include "absl/status/statusor.h"
#include "history/context.h"
#include "history/objects.h"
#include "history/past.h"
#include "kube/names.h"
#include "restore/past.h"

namespace history {

// Sets `manager` and `skipped` of an object's entry. `previous` is the change before it in the
// backups, or nullptr. The objects have their managedFields, and are null where absent.
void SetAuthor(const restore::Change* previous, const nlohmann::json& before,
               const nlohmann::json& after, HistoryEntry* entry);

// Appends the deletion that no segment has, if a later snapshot lacks the key. The entries must
// end with the key's newest change. A snapshot that cannot be read is a warning.
void AddDeletionBetweenSnapshots(const Context& context, const Backups& backups,
                                 const catalog::Timeline& timeline, HistoryResult* result);

// Inserts the deletions that no segment has, where the key was created again afterwards.
void AddDeletionsBeforeNamesakes(const Backups& backups, const catalog::Timeline& timeline,
                                 HistoryResult* result);

// Sets `point_before` of each entry.
void SetPointsBefore(const catalog::Inventory& inventory, const catalog::Timeline& timeline,
                     HistoryResult* result);

// One of a HistoryResult's entries. Unlike a restore point, it may be older than every snapshot.
struct VersionName {
  std::string timeline;  // empty: whichever has it
  int64_t revision = 0;
};

// The object as `get` shows it. Fails with kGap if it has no such version, and with kUnproven if
// two timelines have different ones.
absl::StatusOr<nlohmann::json> GetVersion(const Context& context, const Backups& backups,
                                          const kube::ObjectKey& key, const VersionName& version,
                                          const ObjectOptions& options);
// Fails as GetVersion does.
absl::StatusOr<DiffResult> DiffVersions(const Context& context, const Backups& backups,
                                        const kube::ObjectKey& key, const VersionName& from,
                                        const VersionName& to, const ObjectOptions& options);

}  // namespace history
