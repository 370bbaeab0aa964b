// Segments of store formats 1 and 2 have no digests, and two keepers may have written two histories
// with them. So where a restore goes from one keeper's backups on to another's, the revisions that
// both have must be equal. Blocking; one thread.
#pragma once

#include <cstdint>
#include <vector>

#include "absl/status/statusor.h"
#include "bolt/tx.h"
#include "catalog/inventory.h"
#include "catalog/plan.h"
#include "repository/fetch.h"

namespace restore {

// The segments that have revisions beside the joins of `point`. Empty if it ends with a digest.
std::vector<catalog::Object> SegmentsAtJoins(const catalog::Inventory& inventory,
                                             const catalog::RestorePoint& point);

// The first revision of these segments that the finished db has otherwise; 0: there is none. One
// that cannot be fetched is passed over with a warning, since the db does not need it.
absl::StatusOr<int64_t> FirstContradiction(const bolt::ReadTx& db, repository::Fetcher& fetcher,
                                           const std::vector<catalog::Object>& segments);

}  // namespace restore
