#include "member/controllers/leader_transfer.h"

#include <optional>
#include <utility>

#include "base/bytes.h"
#include "base/log.h"
#include "member/errors.h"

namespace member {

void LeaderTransfer::Move(uint64_t to, StatusCallback done) {
  const auto view = context_.state.membership().view();
  const cluster::Member* transferee = view->Find(to);
  if (context_.node.role() != raft::Role::kLeader) return done(NotLeaderError());
  if (transferee == nullptr || transferee->is_learner) return done(BadLeaderTransfereeError());

  LOG_INFO("leadership transfer starting", {"local-member-id", base::IdToHex(context_.id)},
           {"current-leader-member-id", base::IdToHex(context_.id)},
           {"transferee-member-id", base::IdToHex(to)});
  context_.node.TransferLeader(to);
  transfers_.push_back({.to = to,
                        .deadline = context_.Now() + context_.options.request_timeout(),
                        .reply = PendingReply<StatusCallback>(std::move(done))});
}

void LeaderTransfer::Tick(base::Duration now) {
  const raft::RawNode& node = context_.node;
  const bool leads = node.role() == raft::Role::kLeader;
  for (Transfer& transfer : std::exchange(transfers_, {})) {
    if (node.lead() == transfer.to) {
      LOG_INFO("leadership transfer finished", {"local-member-id", base::IdToHex(context_.id)},
               {"transferee-member-id", base::IdToHex(transfer.to)});
      transfer.reply.Take()(absl::OkStatus());
    } else if (now >= transfer.deadline || (leads && node.lead_transferee() != transfer.to)) {
      // Raft gives a transfer up after an election timeout.
      transfer.reply.Take()(TimeoutLeaderTransferError());
    } else {
      transfers_.push_back(std::move(transfer));
    }
  }
}

// A voter whose disk or process stands still stays connected, but would never take over.
void LeaderTransfer::MoveToBestVoter(StatusCallback done, std::set<uint64_t> tried) {
  if (context_.node.role() != raft::Role::kLeader) return done(NotLeaderError());
  raft::NodeId best = raft::kNoNode;
  std::pair<raft::Index, base::Duration> best_rank;
  for (const raft::MemberProgress& other : context_.node.GetStatus().progress) {
    if (other.id == context_.id || other.learner || tried.contains(other.id)) continue;
    const std::optional<base::Duration> since = context_.transport.ActiveSince(other.id);
    if (!since.has_value()) continue;
    const std::pair rank(other.match, -*since);
    if (best == raft::kNoNode || rank > best_rank) {
      best = other.id;
      best_rank = rank;
    }
  }
  if (best == raft::kNoNode) return done(absl::UnavailableError("no reachable voter took over"));

  tried.insert(best);
  Move(best,
       [this, done = std::move(done), tried = std::move(tried)](const absl::Status& moved) mutable {
         if (moved != TimeoutLeaderTransferError()) return done(moved);
         MoveToBestVoter(std::move(done), std::move(tried));
       });
}

}  // namespace member
