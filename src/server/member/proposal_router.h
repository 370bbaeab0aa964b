// Decides when a proposal is handed to raft, and when its client stops waiting. Each is handed over
// at most once. Until then it has not left this member, so it may be held or dropped; afterwards
// only its applied entry tells the outcome. Raft loop.
//
//   no leader, or the leadership is being transferred   held, up to the request timeout
//   committing, applying or saving is behind            the same
//   this member is writing its WAL                      the same, unless forwarded or that is slow
//   it is large, and other large ones are under way     held; see BulkBudget
//   it is a membership change, and one is not applied   the same, and then checked again
//   its client has gone while it was held               dropped
//   it ends an expired lease that is being revoked      dropped
//   it removes the leader                               the leader transfers its leadership first
//   a later term began without a transfer               fails: it may have been lost
#pragma once

#include <cstdint>
#include <functional>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/status/status.h"
#include "base/clock.h"
#include "member/bulk_budget.h"
#include "member/observer.h"
#include "member/proposal.h"
#include "member/status.h"
#include "member/waiters.h"
#include "raft/raw_node.h"

namespace member {

struct ProposalRouterOptions {
  raft::NodeId self = raft::kNoNode;
  base::Duration request_timeout{};
  base::Duration election_timeout{};
  uint64_t held_bytes_max = 0;  // of own and of forwarded proposals, each
  uint64_t uncommitted_bytes_max = 0;
  uint64_t bulk_write_bytes = 0;
  std::function<bool()> is_memory_full;  // of entries; then none may be added to the log
  // Whether the quorum of the present members survives a change.
  std::function<absl::Status(const raft::ConfChange&)> check_change;
  std::function<raft::NodeId()> successor;  // see RaftListener::ChooseSuccessor
};

class ProposalRouter {
 public:
  // All of them outlive the router.
  struct Parts {
    raft::RawNode& node;
    Waiters& waiters;
    const MemberStatus& status;
    MemberObserver& observer;
  };
  ProposalRouter(Parts parts, ProposalRouterOptions options);

  // These only queue; Flush must follow.
  void Add(ProposalPtr proposal) { held_.push_back(std::move(proposal)); }
  void AddForwarded(raft::Message proposal, base::Duration arrived);
  // To be shown every other message of a peer, before raft steps it.
  void Observe(const raft::Message& message, base::Duration now);

  // Hands raft what can go now. `hold_own`: but none of this member's own proposals.
  void Flush(base::Duration now, bool hold_own);
  // A large write waits until another one is applied, which by itself leads to no Flush.
  bool waits_for_apply() const { return !held_.empty() && bulk_.exhausted(); }
  // Ends the proposals whose entries are overdue.
  void Tick(base::Duration now);
  // Whether the present change of leader, if there is one, is a transfer.
  bool InTransfer(base::Duration now) const;
  // The peers say that this member was removed; they will not send it the entry any more.
  void OnSelfRemoved();
  void FailAll(const absl::Status& status);

 private:
  struct Forwarded {
    raft::Message message;
    base::Duration arrived{};
    bool behind_change = false;  // as in Proposal
  };

  bool CanPropose() const;
  bool CanPassOn() const;
  // Whether a membership change has to wait although other proposals can go.
  bool HoldChange(const raft::Buffer& data, base::Duration now);
  // For a change that was held behind another one, which its first check did not know of.
  absl::Status CheckAgain(const raft::Buffer& data) const;
  bool RemovesSelf(const raft::Buffer& data) const;
  absl::Status ReasonToDrop(const Proposal& proposal, base::Duration now) const;
  // `data` enters this leader's log, at `index` or before.
  void NoteRevocation(const raft::Buffer& data, raft::Index index);
  bool IsRevokedAlready(const Proposal& expiry) const;
  void ForgetRevocations();
  void FlushOwn(base::Duration now, bool hold);
  void FlushForwarded(base::Duration now);
  void ProposeBatch(std::vector<ProposalPtr> proposals);
  void Fail(Proposal& proposal, absl::Status status);
  void NoteTransfer(raft::Term successor_term, base::Duration now);

  raft::RawNode& node_;
  Waiters& waiters_;
  const MemberStatus& status_;
  MemberObserver& observer_;
  const ProposalRouterOptions options_;

  BulkBudget bulk_;
  std::vector<ProposalPtr> held_;
  std::vector<Forwarded> forwarded_;
  absl::flat_hash_map<uint64_t, raft::Index> revocations_;  // by lease id
  // Decided once for a whole Flush, or forwarded proposals could always take the room.
  bool log_has_room_ = true;
  raft::Term transfer_term_ = 0;  // in which the target of the latest transfer campaigns
  base::Duration transfer_until_{};
  uint64_t own_removal_id_ = 0;  // of the latest request to remove this member
  // The applied term at the last tick, and the one before which all proposals are settled.
  raft::Term noticed_term_ = 0;
  raft::Term settled_term_ = 0;
};

}  // namespace member
