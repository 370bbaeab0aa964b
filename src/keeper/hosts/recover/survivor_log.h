// Brings the copy of a stopped member's db to the end of its WAL. A server acknowledges a write
// once the WAL has it, and commits its db later. Internal to this folder; blocking, one thread.
#pragma once

#include <cstdint>

#include "absl/status/statusor.h"
#include "member/options.h"

namespace recover {

struct LogEnd {
  uint64_t cluster_id = 0;
  // Of two logs of one cluster, the one with the greater pair has all that both were acknowledged.
  uint64_t term = 0;
  uint64_t index = 0;
};

// The entries behind the recorded commit index are applied too, as --force-new-cluster does: that
// index is recorded late. Changes of members are not, since a restore replaces them. After an
// error the db is worth nothing.
absl::StatusOr<LogEnd> ApplyWholeLog(member::MemberOptions copy);

}  // namespace recover
