#include "member/controllers/leader_transfer.h"

#include <optional>
#include <utility>

#include "base/bytes.h"
#include "base/log.h"
#include "member/errors.h"

namespace member {
namespace {

// A leader that is only behind waits so long for that to pass, and so long between two hand-overs.
constexpr base::Duration kSlowLeaderPatience = std::chrono::seconds(3);
constexpr base::Duration kSlowLeaderInterval = std::chrono::minutes(1);

}  // namespace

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
  HandOverIfUnfit(now);
}

void LeaderTransfer::OnFollowerFitness(raft::NodeId id, Fitness fitness) {
  reports_[id] = {.fitness = fitness, .at = context_.Now()};
}

std::vector<Successor> LeaderTransfer::Successors() const {
  const base::Duration heard_after = context_.Now() - context_.options.election_timeout() / 2;
  std::vector<Successor> successors;
  for (const raft::MemberProgress& other : context_.node.GetStatus().progress) {
    if (other.id == context_.id || other.learner) continue;
    const std::optional<base::Duration> since = context_.transport.ActiveSince(other.id);
    if (!since.has_value()) continue;
    const auto report = reports_.find(other.id);
    const bool heard = report != reports_.end() && report->second.at >= heard_after;
    // One that waits for a snapshot could not take over, however fit it is.
    const bool follows = heard && other.state == raft::ProgressState::kReplicate;
    const Fitness fitness = follows ? report->second.fitness : Fitness::kSilent;
    const bool can_vote = heard && report->second.fitness < Fitness::kWalHangs;
    successors.push_back({.id = other.id,
                          .fitness = fitness,
                          .match = other.match,
                          .connected_since = *since,
                          .catching_up = can_vote && !follows});
  }
  return successors;
}

void LeaderTransfer::HandOverIfUnfit(base::Duration now) {
  const raft::RawNode& node = context_.node;
  const Fitness own = context_.status.fitness;
  std::vector<Successor> successors;
  if (node.role() == raft::Role::kLeader && own != Fitness::kFit) successors = Successors();
  if (successors.empty() || !ShouldHandOver(own, successors, node.conf_state().voters.size()))
    return outdone_since_.reset();

  // The wait also lets followers report a trouble that they share with this member.
  const base::Duration timeout = context_.options.election_timeout();
  const base::Duration patience = own == Fitness::kBehind ? kSlowLeaderPatience : timeout / 2;
  const base::Duration interval = own == Fitness::kBehind ? kSlowLeaderInterval : 2 * timeout;
  outdone_since_ = outdone_since_.value_or(now);
  if (now - *outdone_since_ < patience || node.lead_transferee() != raft::kNoNode) return;
  if (handed_over_.has_value() && now - *handed_over_ < interval) return;

  std::erase_if(successors, [own](const Successor& other) { return other.fitness >= own; });
  if (successors.size() > 1)
    std::erase_if(successors,
                  [this](const Successor& other) { return other.id == last_successor_; });
  last_successor_ = BestSuccessor(successors);
  handed_over_ = now;
  LOG_WARN("transferring leadership: another member is fitter to lead",
           {"local-member-id", base::IdToHex(context_.id)}, {"reason", FitnessText(own)},
           {"transferee-member-id", base::IdToHex(last_successor_)});
  Move(last_successor_, [this](const absl::Status& moved) {
    if (moved.ok()) last_successor_ = raft::kNoNode;
    if (!moved.ok()) LOG_WARN("leadership transfer failed", {"error", moved});
  });
}

// A voter whose disk or process stands still stays connected, but would never take over.
void LeaderTransfer::MoveToBestVoter(StatusCallback done, std::set<uint64_t> tried) {
  if (context_.node.role() != raft::Role::kLeader) return done(NotLeaderError());
  std::vector<Successor> successors = Successors();
  std::erase_if(successors, [&tried](const Successor& other) { return tried.contains(other.id); });
  const raft::NodeId best = BestSuccessor(successors);
  if (best == raft::kNoNode) return done(absl::UnavailableError("no reachable voter took over"));

  tried.insert(best);
  Move(best,
       [this, done = std::move(done), tried = std::move(tried)](const absl::Status& moved) mutable {
         if (moved != TimeoutLeaderTransferError()) return done(moved);
         MoveToBestVoter(std::move(done), std::move(tried));
       });
}

}  // namespace member
