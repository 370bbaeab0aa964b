// Finds a leader that is frozen or cut off, and has the FailureDetector replace it.
//
//   a call has waited 100 ms, and the leader is silent   probe its peer port; warn the other voters
//   a voter warns, and the leader is silent              probe it too
//   250 ms and ten round trips of silence                tell the voters, unless this loop stalled
//   a call has lately waited long for the leader         be four times as patient
//   a quorum has said so, this member included           give the leader up
//   it is back within an election timeout                be twice as patient for an hour
//
// Any byte from the leader ends a doubt. Until a quorum shares it, no call notices it.
// Only a leader whose heartbeats consent is doubted: etcd wakes up and revokes leases that its
// successor has renewed.
// docs/decisions/0215 has the reasons.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <vector>

#include "member/controllers/controller.h"
#include "member/controllers/failure_detector.h"

namespace member {

class LeaderProbe final : public Controller {
 public:
  LeaderProbe(const ControllerContext& context, FailureDetector& detector)
      : context_(context), detector_(detector) {}

  void Tick(base::Duration /*now*/) override { Check(); }
  // To be shown every message of a peer.
  void OnMessage(const raft::Message& message, base::Duration arrived);

 private:
  // The `index` of a MsgHeartbeatResp from one follower to another. etcd ignores such a message.
  enum class Notice : uint8_t { kNone, kProbing, kSilent };

  struct Probe {
    uint64_t received_bytes = 0;  // from the leader, when it was sent
    base::Duration patience{};
    base::Duration since{};    // when it was sent, or this loop last stalled
    base::Duration checked{};  // last
    Notice notice = Notice::kNone;
    base::Duration next_notice{};
  };
  struct Doubt {
    base::Duration warned = base::Duration::max();  // first, by another voter
    std::set<raft::NodeId> found_silent_by;         // other voters
    std::optional<Probe> probe;
  };

  void Check();
  void CheckAt(base::Duration due);
  void FollowLeader(base::Duration now);
  bool MayDoubt(const std::vector<raft::NodeId>& voters) const;
  void ProbeIfDue(base::Duration now);
  void Judge(Probe& probe, const std::vector<raft::NodeId>& voters, base::Duration now);
  void Tell(const std::vector<raft::NodeId>& voters, Notice notice);
  void OnHeard(raft::NodeId from, base::Duration at);
  void NoteWait(base::Duration until);
  base::Duration Threshold(base::Duration now) const;
  peer::PeerFacts LeaderFacts() const;

  const ControllerContext& context_;
  FailureDetector& detector_;
  raft::NodeId leader_ = raft::kNoNode;
  raft::Term term_ = 0;
  raft::Term consenting_term_ = 0;  // the newest whose leader has consented
  base::Duration heard_{};
  Doubt doubt_;
  uint64_t checks_ = 0;  // only the one that was scheduled last runs

  // The longest that a call has lately waited for any sign of a leader.
  base::Duration slowest_{};
  base::Duration slowest_until_ = base::Duration::min();

  raft::NodeId given_up_ = raft::kNoNode;
  base::Duration given_up_at_{};
  base::Duration raised_threshold_{};
  base::Duration raised_until_ = base::Duration::min();
};

}  // namespace member
