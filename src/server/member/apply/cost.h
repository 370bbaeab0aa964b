// The quota's estimate of what a request adds to the db file; 0 for requests that always pass. Pure
// functions, thread-safe.
#pragma once

#include <cstdint>

#include "member/views.h"

namespace member {

uint64_t PutCost(uint64_t key_bytes, uint64_t value_bytes);
uint64_t TxnCost(const TxnView& request);
inline constexpr uint64_t kLeaseGrantCost = 64;

}  // namespace member
