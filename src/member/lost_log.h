// A member whose log was lost or rolled back has forgotten votes and acknowledged entries, and must
// not act under its old id. What a start could not see shows in the messages of its peers; the
// member then ends, and leaves a file that stops its restarts. See docs/decisions/0023.
#pragma once

#include <cstdint>

#include "absl/status/status.h"
#include "cluster/membership.h"
#include "member/options.h"
#include "member/status.h"
#include "raft/types.h"

namespace member {

// Whether a fatal error says that the cluster knows more of this member's log than the member.
bool IsLostLog(const absl::Status& error);

// OK unless `message` shows that. A sole voter that leads has every committed entry, so no other
// leader can exist that it has not removed. Any thread.
absl::Status CheckNoRivalLeader(const raft::Message& message, const MemberStatus& status,
                                const cluster::Membership& membership);

absl::Status RememberLostLog(const MemberOptions& options, const absl::Status& error);
// FailedPrecondition after RememberLostLog.
absl::Status CheckLogNotLost(const MemberOptions& options);
absl::Status ForgetLostLog(const MemberOptions& options);

}  // namespace member
