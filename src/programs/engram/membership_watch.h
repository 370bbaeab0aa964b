// Follows a running member: keeps its cluster record and the position of its log current, and
// reports flags that contradict its membership. The main thread.
#pragma once

#include <memory>

#include "base/metrics.h"
#include "config.h"
#include "member/member.h"
#include "repeating.h"
#include "replace/log_position.h"

namespace engram {

// Writes the record once before it returns. Requires that `member` has caught up, since the log may
// begin with a time when it had no peers. The references outlive the result.
std::unique_ptr<Repeating> WatchMembership(const Config& config, const member::Member& member,
                                           replace::LogPositionFile& position,
                                           base::Metrics& metrics);

// Does nothing for a member without a cluster record.
absl::Status UpdateLogPosition(const member::Member& member, replace::LogPositionFile& position);

}  // namespace engram
