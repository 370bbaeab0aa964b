// The check at start that the db file belongs to the WAL beside it. Replaying the log onto any
// other db would give data that no other member has. It compares positions and members, not keys:
// that takes the hashes of the peers. Pure functions.
#pragma once

#include <cstdint>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "member/stored_log.h"

namespace member {

// How every error about a db file that is damaged or does not fit its log ends.
inline constexpr std::string_view kWrongDbAdvice =
    "Put back this member's own db file, start it with --engram-auto-repair, or remove the member "
    "and add it again with an empty data directory. To restore a snapshot, run 'engramutl snapshot "
    "restore' for every member";
// How every error about a damaged WAL ends.
inline constexpr std::string_view kDamagedLogAdvice =
    "Do not truncate or delete WAL segments. If the other members have a quorum, remove this "
    "member and add it again with an empty data directory. Otherwise run 'engramutl snapshot "
    "restore --bump-revision 1000000000 --mark-compacted' on a backup or, with --skip-hash-check, "
    "on the db file, which may lack the last seconds of writes";

// Appends `advice` to a DataLoss; any other status stays as it is.
absl::Status WithAdvice(const absl::Status& status, std::string_view advice);

// Requires that the db is not behind `stored.start`. DataLoss when the db cannot be the result of
// applying this log up to its consistent index.
absl::Status CheckDbMatchesLog(const StoredLog& stored);

// The members that the db lists and the log has never had. The restore of etcd 3.4 leaves those of
// the old cluster in the db, where later releases of etcd, and Engram, take them for members.
absl::StatusOr<std::vector<uint64_t>> StaleMembers(const StoredLog& stored);

}  // namespace member
