// Tells from the sizes of the records that the response to a txn is too large, before memory is
// spent on it. Any thread.
#pragma once

#include <cstdint>
#include <span>

#include "absl/status/statusor.h"
#include "member/views.h"
#include "mvcc/store.h"

namespace member {

// Whether the ranges among `ops` certainly give more than `bytes_max` when the operations run in
// this order on the store at `revision`. False when that cannot be told without running them.
// Errors are those of the ranges.
absl::StatusOr<bool> RangesCertainlyExceed(const mvcc::Store& store, int64_t revision,
                                           std::span<const OpView* const> ops, uint64_t bytes_max);

}  // namespace member
