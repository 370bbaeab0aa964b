// What is computed from the content of backups once, and then kept in an encrypted cache in the
// state directory: changes per minute, where a key occurs, and the sizes of resources.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "changes/index.h"
#include "history/context.h"
#include "restore/past.h"

namespace history {

// False if the archive is so small that it is read faster than it is indexed.
bool IsWorthIndexing(const Backups& backups, const catalog::Timeline& timeline);

// See changes::Index::ForEachRangeWith.
absl::Status ForEachRangeWith(const Context& context, const Backups& backups,
                              const catalog::Timeline& timeline,
                              const std::vector<std::string>& keys, changes::OnRange each);

// Indexes what is new in the current timeline, so that no command has to. Needs an identity.
absl::Status UpdateIndex(const Context& context, const Backups& backups);

// Sets `only` of a query for whole keys, unless the archive is small. The first call reads the
// whole archive.
absl::Status NarrowByIndex(const Context& context, const Backups& backups,
                           restore::HistoryQuery* query);

// These two begin no more work after `budget`. The member `pending` counts what is left for the
// next call. Their JSON is described in docs/keeper/api.md.
absl::StatusOr<nlohmann::json> ActivityJson(const Context& context, const Backups& backups,
                                            base::Duration budget);
absl::StatusOr<nlohmann::json> SizesJson(const Context& context, const Backups& backups,
                                         base::Duration budget);

}  // namespace history
