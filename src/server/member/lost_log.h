// A member whose log was lost or rolled back has forgotten votes and acknowledged entries, and must
// not act under its old id. What a start could not see shows in the messages of its peers; the
// member then ends, and leaves a file that stops its restarts. See docs/decisions/0023.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <string_view>
#include <utility>

#include "absl/status/status.h"
#include "cluster/membership.h"
#include "member/options.h"
#include "member/peer_client.h"
#include "member/status.h"
#include "raft/types.h"

namespace member {

// Whether a fatal error says that the cluster knows more of this member's log than the member.
bool IsLostLog(const absl::Status& error);
absl::Status LostLogError(std::string_view evidence);

// Stands between the transport and raft. Thread-safe.
class LostLogGuard {
 public:
  // The references outlive this, and this outlives the calls to peers.
  struct Parts {
    const MemberOptions& options;
    uint64_t id = 0;
    const MemberStatus& status;
    const cluster::Membership& membership;
    PeerClient& peers;
    std::function<void(const absl::Status&)> on_fatal;
  };
  // `founding`: the log holds only the entries that found the cluster, as a wiped founder's does.
  LostLogGuard(Parts parts, bool founding)
      : parts_(std::move(parts)),
        new_until_(founding ? parts_.options.clock->Monotonic() + kNewTime : base::Duration::min()),
        in_doubt_(founding) {}

  // Whether raft may see `message`. What is held back, its sender repeats.
  bool Admits(const raft::Message& message);

 private:
  static constexpr base::Duration kNewTime = std::chrono::minutes(1);

  bool IsRival(const raft::Message& message) const;
  void AskWhetherKnown(raft::NodeId sender);
  void OnMembers(const absl::StatusOr<peer::Answer>& response);

  const Parts parts_;
  const base::Duration new_until_;  // monotonic
  std::atomic<bool> in_doubt_;
  std::atomic<int> calls_{0};
};

absl::Status RememberLostLog(const MemberOptions& options, const absl::Status& error);
// FailedPrecondition after RememberLostLog.
absl::Status CheckLogNotLost(const MemberOptions& options);
absl::Status ForgetLostLog(const MemberOptions& options);

// The opposite case: the cluster has lost the history that this member's log belongs to.
absl::Status RememberOtherHistory(const MemberOptions& options);
// FailedPrecondition after RememberOtherHistory, while that log is there.
absl::Status CheckNoOtherHistory(const MemberOptions& options);
absl::Status ForgetOtherHistory(const MemberOptions& options);

}  // namespace member
