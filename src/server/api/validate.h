// Argument checks of requests, before anything is proposed or read; etcd's order and texts
// (reference client-api.md 2.3 to 2.5). Pure functions, thread-safe.
#pragma once

#include "absl/status/status.h"
#include "member/views.h"

namespace api {

absl::Status ValidateRange(const member::RangeView& range);
absl::Status ValidatePut(const member::PutView& put);
absl::Status ValidateDeleteRange(const member::DeleteRangeView& request);
// Size, every operation, then overlapping puts and deletes.
absl::Status ValidateTxn(const member::TxnView& txn, int64_t max_ops);
// Refuses a large TxnRequest that ValidateTxn would refuse for its lists, or the member for its
// size, without allocating. Decoded, an operation of two bytes takes over a hundred.
absl::Status ScreenTxn(std::string_view request, int64_t max_ops, uint64_t max_request_bytes);

}  // namespace api
