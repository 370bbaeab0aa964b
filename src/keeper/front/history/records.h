// Reads the key-values in stored snapshots and segments, without restoring them.
#pragma once

#include <cstdint>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "catalog/inventory.h"
#include "changes/archive.h"
#include "history/context.h"
#include "repository/fetch.h"

namespace history {

// Calls `each` for every record in the order of revisions; the events have no time. The snapshot is
// decrypted into a scratch folder, which is removed before this returns.
absl::Status ForEachSnapshotRecord(const Context& context, repository::Fetcher& fetcher,
                                   const catalog::Object& snapshot, changes::OnEvent each);

// Fails with Cancelled once the context is. Both arguments outlive the result.
changes::FetchSegment SegmentFetcher(const Context& context, repository::Fetcher& fetcher);

}  // namespace history
