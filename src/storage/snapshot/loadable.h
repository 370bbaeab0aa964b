// Whether a server can load what the buckets of a db file hold. The pages must have been checked
// before. Blocking; any thread.
#pragma once

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "bolt/tx.h"
#include "cluster/membership.h"

namespace snapshot {

// DataLoss, naming bucket and key, for the first key-value record, compaction revision, lease or
// alarm on which a server would refuse to start. Members are left out: a restore replaces them.
absl::Status CheckLoadable(const bolt::ReadTx& tx);

// FailedPrecondition if a server of version `server` refuses the file's storage or cluster version.
absl::Status CheckVersions(const bolt::ReadTx& tx, const cluster::Version& server);

}  // namespace snapshot
