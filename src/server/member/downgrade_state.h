// How far a downgrade has come on this member. Any thread.
#pragma once

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "cluster/downgrade.h"
#include "member/apply/state_machine.h"

namespace member {

// As of the applied entries.
absl::StatusOr<cluster::DowngradeTarget> ReadDowngradeTarget(const mvcc::Backend& backend);

// Whether a downgrade has lowered the cluster version below `server_version`, but the older etcd
// cannot start here yet: it would replay the entry that set the higher version, and refuse. A raft
// snapshot after the lowering hides that entry. Also true after a start, until the next snapshot.
bool AwaitsDowngradeSnapshot(StateMachine& state, const std::string& server_version,
                             uint64_t snapshot_index);

// The storage version to report, empty while unknown. Operators swap the program once it is the
// target's, so it stays the server's own while AwaitsDowngradeSnapshot.
std::string ReportedStorageVersion(StateMachine& state, const std::string& server_version,
                                   uint64_t snapshot_index);

}  // namespace member
