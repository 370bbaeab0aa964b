// Reads the key-values in stored snapshots and segments, without restoring them.
#pragma once

#include <cstdint>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "catalog/inventory.h"
#include "changes/archive.h"
#include "ops/context.h"
#include "repository/fetch.h"

namespace ops {

// Calls `each` for every record in the order of revisions; the events have no time. The snapshot is
// decrypted into a scratch folder, which is removed before this returns.
absl::Status ForEachSnapshotRecord(const Context& context, repository::Fetcher& fetcher,
                                   const catalog::Object& snapshot, changes::OnEvent each);

// Fails with Cancelled once the context is. Both arguments outlive the result.
changes::FetchSegment SegmentFetcher(const Context& context, repository::Fetcher& fetcher);

}  // namespace ops
