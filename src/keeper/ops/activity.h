// What is computed from the content of backups once, and then kept in an encrypted cache in the
// state directory: changes per minute, where a key occurs, and the sizes of resources.
#pragma once

#include <nlohmann/json_fwd.hpp>

#include "absl/status/statusor.h"
#include "ops/backups.h"
#include "ops/context.h"
#include "restore/past.h"

namespace ops {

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

}  // namespace ops
