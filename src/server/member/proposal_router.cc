#include "member/proposal_router.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "base/bytes.h"
#include "base/limit.h"
#include "base/log.h"
#include "base/status.h"
#include "member/errors.h"
#include "member/request.h"
#include "member/views.h"
#include "raft/codec.h"

namespace member {
namespace {

// The leader can append nothing of a forwarded batch until all of it has arrived.
constexpr uint64_t kProposalBatchBytes = 512 << 10;

std::optional<uint64_t> LeaseRevokedBy(const raft::Buffer& data) {
  RequestView request;
  if (!DecodeRequest(data.view(), &request) || request.kind != RequestKind::kLeaseRevoke)
    return std::nullopt;
  return VarintField(request.message, 1);
}

}  // namespace

ProposalRouter::ProposalRouter(Parts parts, ProposalRouterOptions options)
    : node_(parts.node),
      waiters_(parts.waiters),
      status_(parts.status),
      observer_(parts.observer),
      options_(std::move(options)),
      bulk_({.write_bytes_min = options_.bulk_write_bytes,
             .held_bytes_max = options_.held_bytes_max,
             .request_timeout = options_.request_timeout}) {}

void ProposalRouter::Fail(Proposal& proposal, absl::Status status) {
  observer_.OnProposalFailed();
  proposal.Done({.status = std::move(status)});
}

void ProposalRouter::AddForwarded(raft::Message proposal, base::Duration arrived) {
  forwarded_.push_back({.message = std::move(proposal), .arrived = arrived});
}

void ProposalRouter::Observe(const raft::Message& message, base::Duration now) {
  // A leader knows of its own transfer. It may read the successor's request long after that.
  if (message.term < node_.term() || node_.role() == raft::Role::kLeader) return;
  if (message.type == raft::MessageType::kTimeoutNow) NoteTransfer(message.term + 1, now);
  if (raft::IsTransferVote(message)) NoteTransfer(message.term, now);
}

void ProposalRouter::NoteTransfer(raft::Term successor_term, base::Duration now) {
  transfer_term_ = successor_term;
  transfer_until_ = now + options_.election_timeout;
}

bool ProposalRouter::InTransfer(base::Duration now) const {
  return now < transfer_until_ && node_.term() <= transfer_term_;
}

bool ProposalRouter::CanPropose() const {
  return node_.lead() != raft::kNoNode && node_.lead_transferee() == raft::kNoNode && log_has_room_;
}

// A proposal that is only passed on adds nothing to this member's backlog.
bool ProposalRouter::CanPassOn() const {
  return node_.role() == raft::Role::kLeader ? CanPropose() : node_.lead() != raft::kNoNode;
}

void ProposalRouter::Flush(base::Duration now, bool hold_own) {
  if (node_.lead_transferee() != raft::kNoNode) NoteTransfer(node_.term() + 1, now);
  log_has_room_ =
      node_.uncommitted_bytes() <= options_.uncommitted_bytes_max && !options_.is_memory_full();
  if (!forwarded_.empty()) FlushForwarded(now);
  bulk_.Observe(waiters_, now);
  if (!held_.empty()) FlushOwn(now, hold_own);
}

absl::Status ProposalRouter::ReasonToDrop(const Proposal& proposal, base::Duration now) const {
  if (proposal.cancelled != nullptr && proposal.cancelled->load())
    return absl::CancelledError("context canceled");
  if (now >= proposal.deadline) return absl::DeadlineExceededError("context deadline exceeded");
  if (now - proposal.started > options_.request_timeout) return TimeoutError();
  const bool still_leads =
      node_.role() == raft::Role::kLeader && node_.term() == proposal.leader_term;
  if (proposal.leader_term != 0 && !still_leads) return NotLeaderError();
  if (proposal.expired_at_index != 0 && IsRevokedAlready(proposal))
    return absl::AbortedError("the lease is being revoked");
  return absl::OkStatus();
}

void ProposalRouter::NoteRevocation(const raft::Buffer& data, raft::Index index) {
  if (node_.role() != raft::Role::kLeader) return;
  if (const std::optional<uint64_t> lease = LeaseRevokedBy(data)) revocations_[*lease] = index;
}

bool ProposalRouter::IsRevokedAlready(const Proposal& expiry) const {
  const auto found = revocations_.find(LeaseRevokedBy(expiry.data).value_or(0));
  return found != revocations_.end() && found->second > expiry.expired_at_index;
}

// A leader expires no lease before it has applied the entries of earlier terms.
void ProposalRouter::ForgetRevocations() {
  if (node_.role() != raft::Role::kLeader) revocations_.clear();
  if (revocations_.empty()) return;
  raft::Index known = status_.applied_index;
  for (const ProposalPtr& proposal : held_) {
    if (proposal->expired_at_index != 0) known = std::min(known, proposal->expired_at_index);
  }
  absl::erase_if(revocations_, [known](const auto& entry) { return entry.second <= known; });
}

void ProposalRouter::FlushOwn(base::Duration now, bool hold) {
  std::vector<ProposalPtr> batch;
  uint64_t batch_bytes = 0;
  uint64_t held_bytes = 0;
  bulk_.BeginPass(held_, waiters_, now);
  for (ProposalPtr& proposal : std::exchange(held_, {})) {
    if (absl::Status reason = ReasonToDrop(*proposal, now); !reason.ok()) {
      Fail(*proposal, std::move(reason));
      continue;
    }
    const bool is_change = proposal->type != raft::EntryType::kNormal;
    if (is_change) {
      ProposeBatch(std::exchange(batch, {}));  // HoldChange may begin a transfer
      if (node_.HasPendingConfChange()) {
        proposal->behind_change = true;
      } else if (std::exchange(proposal->behind_change, false)) {
        if (absl::Status unsafe = CheckAgain(proposal->data); !unsafe.ok()) {
          Fail(*proposal, std::move(unsafe));
          continue;
        }
      }
    }
    if (!hold && CanPropose() &&
        (is_change ? !HoldChange(proposal->data, now) : bulk_.Admit(*proposal, now))) {
      if (is_change && RemovesSelf(proposal->data)) own_removal_id_ = proposal->request_id;
      if (!is_change) NoteRevocation(proposal->data, node_.last_index() + batch.size() + 1);
      batch_bytes += proposal->data.size();
      batch.push_back(std::move(proposal));
      // A change travels alone, since the leader holds or drops a whole message.
      if ((is_change || batch_bytes >= kProposalBatchBytes) &&
          node_.role() != raft::Role::kLeader) {
        ProposeBatch(std::exchange(batch, {}));
        batch_bytes = 0;
      }
    } else if (proposal->withheld || held_bytes <= options_.held_bytes_max) {
      if (!proposal->withheld) held_bytes += proposal->data.size();
      held_.push_back(std::move(proposal));
    } else {
      base::LimitReached(base::Limit::kProposalQueueBytes);
      Fail(*proposal, TooManyRequestsError());
    }
  }
  ProposeBatch(std::move(batch));
}

void ProposalRouter::ProposeBatch(std::vector<ProposalPtr> proposals) {
  if (proposals.empty()) return;
  std::vector<raft::Entry> entries;
  std::vector<uint64_t> ids;
  entries.reserve(proposals.size());
  ids.reserve(proposals.size());
  for (ProposalPtr& proposal : proposals) {
    entries.push_back({.type = proposal->type, .data = std::move(proposal->data)});
    ids.push_back(proposal->request_id);
    proposal->term = node_.term();
    waiters_.Add(std::move(proposal));
  }

  const absl::Status proposed = node_.ProposeBatch(std::move(entries));
  if (proposed.ok()) return;
  for (const uint64_t id : ids) {
    if (ProposalPtr refused = waiters_.Take(id)) Fail(*refused, proposed);
  }
}

// Nobody here knows whether the client of a forwarded proposal still waits, so one is held only
// briefly. A former leader passes it on only after a transfer: after any other change of leader,
// the client has been told that it failed, and may have written a newer value.
void ProposalRouter::FlushForwarded(base::Duration now) {
  uint64_t held_bytes = 0;
  for (Forwarded& forwarded : std::exchange(forwarded_, {})) {
    if (now - forwarded.arrived > 2 * options_.election_timeout) continue;
    if (node_.role() != raft::Role::kLeader && !InTransfer(now)) continue;
    const std::vector<raft::Entry>& entries = forwarded.message.entries;
    const auto is_unsafe = [&](const raft::Entry& entry) {
      return entry.type == raft::EntryType::kConfChange && !CheckAgain(entry.data).ok();
    };
    if (node_.HasPendingConfChange()) {
      forwarded.behind_change = true;
    } else if (std::exchange(forwarded.behind_change, false) &&
               std::any_of(entries.begin(), entries.end(), is_unsafe)) {
      LOG_WARN("dropped a forwarded membership change that is unsafe after the one before it");
      continue;
    }
    const auto has_to_wait = [&](const raft::Entry& entry) {
      return entry.type == raft::EntryType::kConfChange && HoldChange(entry.data, now);
    };
    if (CanPassOn() && std::none_of(entries.begin(), entries.end(), has_to_wait)) {
      for (const raft::Entry& entry : entries) {
        if (entry.type == raft::EntryType::kNormal)
          NoteRevocation(entry.data, node_.last_index() + entries.size());
      }
      const absl::Status stepped = node_.Step(std::move(forwarded.message));
      if (!stepped.ok()) LOG_DEBUG("dropped a forwarded proposal", {"error", stepped});
    } else if (held_bytes <= options_.held_bytes_max) {
      held_bytes += sizeof forwarded + raft::EncodedBytes(forwarded.message);
      forwarded_.push_back(std::move(forwarded));
    }
  }
}

bool ProposalRouter::HoldChange(const raft::Buffer& data, base::Duration now) {
  // Until it has applied its first entry and the last change, a leader replaces changes by empty
  // entries.
  if (status_.applied_term < node_.term() || node_.HasPendingConfChange()) return true;
  // For a tick after a transfer, the former leader may still be passing on proposals that were sent
  // to it. Its removal would cut them off.
  if (node_.role() == raft::Role::kLeader && InTransfer(now) && settled_term_ < node_.term())
    return true;
  // Still the leader after a transfer: that one failed, and the removal goes on without.
  const bool tried = InTransfer(now) && node_.term() < transfer_term_;
  if (node_.role() != raft::Role::kLeader || tried || !RemovesSelf(data)) return false;
  const raft::NodeId successor = options_.successor();
  if (successor == raft::kNoNode) return false;

  LOG_INFO("transferring leadership before this member is removed",
           {"transferee-member-id", base::IdToHex(successor)});
  node_.TransferLeader(successor);
  NoteTransfer(node_.term() + 1, now);
  return true;
}

absl::Status ProposalRouter::CheckAgain(const raft::Buffer& data) const {
  ASSIGN_OR_RETURN(const raft::ConfChange change, raft::DecodeConfChange(data.view()));
  return options_.check_change(change);
}

bool ProposalRouter::RemovesSelf(const raft::Buffer& data) const {
  const auto change = raft::DecodeConfChange(data.view());
  return change.ok() && change->type == raft::ConfChangeType::kRemoveNode &&
         change->node_id == options_.self;
}

void ProposalRouter::Tick(base::Duration now) {
  ForgetRevocations();
  const auto timed_out = [&](const Proposal& proposal) {
    return now - proposal.started > options_.request_timeout &&
           (proposal.timed_until_synced == 0 || status_.synced_index < proposal.timed_until_synced);
  };
  for (ProposalPtr& proposal : waiters_.TakeIf(timed_out)) Fail(*proposal, TimeoutError());

  // One tick after the new term's first entry: the vote request that marks a transfer travels on
  // another stream than that entry, and may come after it.
  const raft::Term term = status_.applied_term;
  if (std::exchange(noticed_term_, term) != term || term == settled_term_) return;
  settled_term_ = term;
  if (InTransfer(now)) return;
  const auto of_earlier_term = [term](const Proposal& proposal) { return proposal.term < term; };
  for (ProposalPtr& proposal : waiters_.TakeIf(of_earlier_term))
    Fail(*proposal, TimeoutLeaderFailError());
}

void ProposalRouter::OnSelfRemoved() {
  if (ProposalPtr removal = waiters_.Take(own_removal_id_)) removal->Done({});
}

void ProposalRouter::FailAll(const absl::Status& status) {
  forwarded_.clear();
  for (ProposalPtr& proposal : std::exchange(held_, {})) proposal->Done({.status = status});
  for (ProposalPtr& proposal : waiters_.TakeIf([](const Proposal&) { return true; }))
    proposal->Done({.status = status});
}

}  // namespace member
