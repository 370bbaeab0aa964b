// The check at start that the db file belongs to the WAL beside it. Replaying the log onto any
// other db would give data that no other member has. It compares positions and members, not keys:
// that takes the hashes of the peers. On the starting thread.
#pragma once

#include <string_view>

#include "absl/status/status.h"
#include "member/bootstrap.h"
#include "wal/records.h"

namespace member {

// How every error about a db file that does not fit its log ends.
inline constexpr std::string_view kWrongDbAdvice =
    "Put back this member's own db file, start it with --engram-auto-repair, or remove the member "
    "and "
    "add it again with an empty data directory. To restore a snapshot, run 'engramutl snapshot "
    "restore' for every member";

// `b` has its db open and its entries loaded from `start` on; the db is not behind `start`.
// DataLoss when the db cannot be the result of applying this log up to its consistent index.
absl::Status CheckDbMatchesLog(const Bootstrapped& b, const wal::SnapshotRecord& start);

}  // namespace member
