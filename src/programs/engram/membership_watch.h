// Follows the membership of a running member: keeps its cluster record current, and reports flags
// that contradict it. The main thread.
#pragma once

#include <memory>

#include "base/metrics.h"
#include "config.h"
#include "member/member.h"
#include "repeating.h"

namespace engram {

// Writes the record once before it returns. Requires that `member` has caught up, since the log may
// begin with a time when it had no peers. `member` and `metrics` outlive the result.
std::unique_ptr<Repeating> WatchMembership(const Config& config, const member::Member& member,
                                           base::Metrics& metrics);

}  // namespace engram
