// The changes of some keys, read with the help of the index.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "history/context.h"
#include "restore/past.h"

namespace history {

// restore::HistoriesOf, which skips the segments that the index rules out and reads the others
// in parallel. More changes than `query.values_max` may come with their value.
absl::StatusOr<restore::Histories> LoadHistories(const Context& context, const Backups& backups,
                                                 restore::HistoryQuery query);
// The same for whole keys, but it reads no further back than the newest `query.values_max` changes
// of `key`.
absl::StatusOr<restore::Histories> LoadNewestHistories(const Context& context,
                                                       const Backups& backups,
                                                       restore::HistoryQuery query,
                                                       const std::string& key);

}  // namespace history
