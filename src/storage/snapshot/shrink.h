// Drops the history from a private db file, which a bump would compact at the server's start
// anyway. The archive has no compactions, so a replay may exceed a quota that the cluster never
// reached. Blocking; any thread.
#pragma once

#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"

namespace snapshot {

// The largest restored db that leaves room for writes until its first compaction.
constexpr uint64_t SizeWithRoom(uint64_t quota_bytes) { return quota_bytes / 4 * 3; }

// Does nothing unless the db is larger than `bytes_max`. Needs room for a copy of its live data.
absl::Status ShrinkTo(base::Files& files, base::Clock& clock, const std::string& path,
                      uint64_t bytes_max);

// As a quota counts it: the file may be longer.
absl::StatusOr<uint64_t> SizeOfDb(base::Files& files, base::Clock& clock, const std::string& path);

}  // namespace snapshot
