// When an older copy takes the place of a lone member's files, its process has the only copy of the
// later writes. It saves them, and no start serves the older data unasked (docs/decisions/0200).
// The functions block.
#pragma once

#include "absl/status/status.h"
#include "member/member.h"
#include "member/options.h"

namespace engram {

// Writes a snapshot file into the data directory. The member must acknowledge no further write.
absl::Status RescueDb(member::Member& member);
// FailedPrecondition, with the way out, while that file is there.
absl::Status CheckNoRescuedDb(const member::MemberOptions& options);

}  // namespace engram
