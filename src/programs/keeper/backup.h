// A snapshot on request. Main thread only.
#pragma once

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "catalog/inventory.h"
#include "commands.h"

namespace keeper {

// Takes a snapshot, or has the daemon take it; without a quorum, that of the survivor with the
// highest revision. OK once every store's log lists it. Prints nothing but a progress bar.
absl::StatusOr<catalog::Object> TakeBackup(const Session& session, base::Duration timeout);

}  // namespace keeper
