// --force-new-cluster: the entries by which one member removes all others. Pure.
#pragma once

#include <vector>

#include "absl/status/statusor.h"
#include "member/options.h"
#include "member/stored_log.h"
#include "raft/types.h"

namespace member {

// The entries to save, which supersede those of `stored` from their first index on. The log is kept
// to its end, as it would be if this member had been elected: how much of it is committed is
// recorded a little late, and what was acknowledged may lie behind that. FailedPrecondition for a
// member that knows that it was removed.
absl::StatusOr<std::vector<raft::Entry>> ForceNewCluster(const MemberOptions& options,
                                                         const StoredLog& stored);

}  // namespace member
