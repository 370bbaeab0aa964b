// Notices that the files of a running member were deleted, moved or replaced. Its descriptors stay
// valid, so nothing else would tell before the next start (docs/decisions/0042). The main thread.
#pragma once

#include <functional>
#include <memory>

#include "absl/status/statusor.h"
#include "base/metrics.h"
#include "member/stored_log.h"
#include "repeating.h"
#include "wal/log.h"

namespace engram {

// Logs and exports that the db or the WAL is gone. Calls `fatal` if another WAL has taken the place
// of the member's. `log` and `metrics` outlive the result.
absl::StatusOr<std::unique_ptr<Repeating>> WatchDataFiles(
    const member::DataPaths& paths, const wal::Log& log, base::Metrics& metrics,
    std::function<void(const absl::Status&)> fatal);

}  // namespace engram
