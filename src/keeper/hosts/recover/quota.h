// Keeps restored data within the members' quota, above which they would refuse every write.
// Blocking; one thread.
#pragma once

#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "recover/execute.h"

namespace recover {

// Both return ResourceExhausted for data that does not fit.

// Before anything is stopped: tries a copy of each source that is large enough to fail, and calls
// RaiseQuotas(). `stored_bytes` is the size of the snapshot and segments.
absl::Status CheckQuota(const Fleet& fleet, const StoreReader& stores, uint64_t stored_bytes,
                        Plan* plan);

// Compacts and defragments the db at `path` if it is near the quota.
absl::Status FitQuota(const Fleet& fleet, const Plan& plan, const std::string& path);

}  // namespace recover
