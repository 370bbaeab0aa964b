// Notices that the files of a running member were deleted, moved or replaced. Its descriptors stay
// valid, so nothing else would tell before the next start (docs/decisions/0042). The main thread.
#pragma once

#include <functional>
#include <memory>

#include "absl/status/statusor.h"
#include "base/metrics.h"
#include "member/member.h"
#include "repeating.h"

namespace engram {

// Logs and exports that the db or the WAL is gone. Calls `fatal` if another WAL has taken the place
// of the member's; an older copy of its own also counts as a lost log. A lone member then calls
// `end_clients`, after which no client may get a response, and rescues its db first. `member` and
// `metrics` outlive the result.
absl::StatusOr<std::unique_ptr<Repeating>> WatchDataFiles(
    member::Member& member, base::Metrics& metrics, std::function<void()> end_clients,
    std::function<void(const absl::Status&)> fatal);

}  // namespace engram
