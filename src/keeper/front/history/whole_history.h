// `history`: the versions of a key or an object in all timelines, with the breaks between them.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "history/context.h"
#include "history/past.h"

namespace history {

// `timeline` limits it to that one. `until` is a revision or a time as typed, or empty, and takes
// the place of `request.until`. An earlier timeline that cannot be read is a warning.
absl::StatusOr<HistoryResult> WholeHistory(const Context& context, const Backups& backups,
                                           HistoryRequest request, const std::string& timeline,
                                           const std::string& until);

}  // namespace history
