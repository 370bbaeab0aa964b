// The part of Member that changes who is in the cluster and who leads it.
#include <algorithm>
#include <thread>
#include <utility>

#include "base/bytes.h"
#include "base/log.h"
#include "base/status.h"
#include "member/errors.h"
#include "member/member.h"

namespace member {
namespace {

// A peer counts as connected for changes of the membership once it has been so for this long.
constexpr base::Duration kSteady = std::chrono::seconds(5);

}  // namespace

void Member::ProposeChange(raft::ConfChangeType type, const cluster::ChangeContext& context,
                           ProposalPtr proposal) {
  proposal->request_id = NextRequestId();
  raft::ConfChange change{.id = proposal->request_id, .type = type, .node_id = context.member.id};
  if (type != raft::ConfChangeType::kRemoveNode)
    change.context = cluster::EncodeChangeContext(context);
  // Refused here what every member would refuse anyway, so that nothing useless enters the log.
  const absl::Status valid =
      state_->membership().Validate(static_cast<int>(type), context, context.member.id);
  if (!valid.ok()) return proposal->Done({.status = valid});
  consensus_->ProposeConfChange(change, std::move(proposal));
}

uint64_t Member::AddMember(std::vector<std::string> peer_urls, bool learner, ProposalPtr proposal) {
  std::sort(peer_urls.begin(), peer_urls.end());
  const auto seconds =
      std::chrono::duration_cast<std::chrono::seconds>(options_.clock->Wall()).count();
  const uint64_t id = base::MemberId(peer_urls, std::to_string(seconds));
  bool promote = false;
  if (const auto view = membership(); options_.strict_reconfig_check) {
    const size_t voters = view->Voters().size();
    const bool replaced = std::any_of(view->members.begin(), view->members.end(),
                                      [](const auto& m) { return m.second.promote_when_ready; });
    if (!learner && (replaced || (voters > 1 && view->StartedVoters() < (voters + 1) / 2 + 1))) {
      proposal->Done({.status = NotEnoughStartedError()});
      return id;
    }
    if (voters > 1 && !EnoughConnected(voters + 1)) {
      proposal->Done({.status = UnhealthyError()});
      return id;
    }
    if (!learner && voters == 1 && view->Learners().size() < options_.max_learners) {
      // As a voter that has not started it would make a quorum of two, and stop every write.
      LOG_WARN(
          "the second member of a cluster of one is added as a learner, so that writes go on; it "
          "is "
          "promoted once it has caught up",
          {"member-id", base::IdToHex(id)}, {"peer-urls", peer_urls});
      learner = promote = true;
    }
  }
  ProposeChange(learner ? raft::ConfChangeType::kAddLearnerNode : raft::ConfChangeType::kAddNode,
                {.member = {.id = id,
                            .peer_urls = std::move(peer_urls),
                            .is_learner = learner,
                            .promote_when_ready = promote}},
                std::move(proposal));
  return id;
}

bool Member::IsConnected(uint64_t id, base::Duration at_least) const {
  if (id == id_) return true;
  const auto since = transport_.ActiveSince(id);
  return since && options_.clock->Monotonic() - *since >= at_least;
}

bool Member::EnoughConnected(size_t voters_after) const {
  size_t connected = 0;
  for (const uint64_t id : membership()->Voters()) connected += IsConnected(id, kSteady) ? 1 : 0;
  return connected >= voters_after / 2 + 1;
}

void Member::RemoveMember(uint64_t id, ProposalPtr proposal) {
  const auto view = membership();
  if (const cluster::Member* member = view->Find(id);
      options_.strict_reconfig_check && member != nullptr && !member->is_learner) {
    // What is left must be a quorum of started members.
    const size_t voters = view->Voters().size();
    const size_t left = voters - 1;
    if (left == 0 || view->StartedVoters(/*except=*/id) < left / 2 + 1)
      return proposal->Done({.status = NotEnoughStartedError()});
    // One that cannot be reached may go; else the quorum must hold without it.
    if (IsConnected(id, {})) {
      size_t connected = 0;
      for (const uint64_t voter : view->Voters()) connected += IsConnected(voter, kSteady) ? 1 : 0;
      if (connected - 1 < 1 + (voters - 1) / 2) return proposal->Done({.status = UnhealthyError()});
    }
  }
  ProposeChange(raft::ConfChangeType::kRemoveNode, {.member = {.id = id}}, std::move(proposal));
}

void Member::UpdateMember(uint64_t id, std::vector<std::string> peer_urls, ProposalPtr proposal) {
  ProposeChange(raft::ConfChangeType::kUpdateNode,
                {.member = {.id = id, .peer_urls = std::move(peer_urls)}}, std::move(proposal));
}

void Member::ProposePromotion(uint64_t id, ProposalPtr proposal) {
  ProposeChange(raft::ConfChangeType::kAddNode, {.member = {.id = id}, .is_promote = true},
                std::move(proposal));
}

void Member::PromoteMember(uint64_t id, ProposalPtr proposal) {
  const auto view = membership();
  const cluster::Member* member = view->Find(id);
  if (!is_leader()) return proposal->Done({.status = NotLeaderError()});
  if (member == nullptr) return proposal->Done({.status = MemberNotFoundError()});
  if (!member->is_learner) return proposal->Done({.status = MemberNotLearnerError()});
  consensus_->Post([this, id, proposal = std::move(proposal)]() mutable {
    if (!IsCaughtUp(id)) return proposal->Done({.status = LearnerNotReadyError()});
    const auto now = membership();
    if (options_.strict_reconfig_check &&
        now->StartedVoters() + 1 < (now->Voters().size() + 1) / 2 + 1) {
      return proposal->Done({.status = NotEnoughStartedError()});
    }
    ProposePromotion(id, std::move(proposal));
  });
}

// Consensus thread. As etcd: at least nine tenths of the leader's log.
bool Member::IsCaughtUp(uint64_t id) {
  const raft::NodeStatus status = consensus_->node().GetStatus();
  uint64_t own = 0;
  uint64_t match = 0;
  for (const raft::MemberProgress& progress : status.progress) {
    if (progress.id == id_) own = progress.match;
    if (progress.id == id) match = progress.match;
  }
  constexpr double kReadyPart = 0.9;
  return match > 0 && static_cast<double>(match) >= static_cast<double>(own) * kReadyPart;
}

// Consensus thread. Learners that stand in for voters become what was asked for.
void Member::PromoteReadyLearners() {
  const auto view = membership();
  if (view->members.size() == 1) return;
  const base::Duration now = options_.clock->Monotonic();
  for (const auto& [id, member] : view->members) {
    // One that runs has said so by its name; a voter that does not would stop every write.
    if (!member.promote_when_ready || member.name.empty() || !IsConnected(id, {})) continue;
    if (now - promotion_asked_ < kSteady || !IsCaughtUp(id)) continue;
    promotion_asked_ = now;
    LOG_INFO("promoting the learner that was added in place of a voter; it has caught up",
             {"member-id", base::IdToHex(id)});
    ProposePromotion(id, std::make_unique<CallbackProposal>([id = id](const ApplyResult& result) {
                       if (result.status.ok()) return;
                       LOG_WARN("failed to promote the learner", {"member-id", base::IdToHex(id)},
                                {"error", result.status});
                     }));
  }
}

bool Member::AwaitsPromotion() const {
  const auto view = membership();
  const cluster::Member* self = view->Find(id_);
  return self != nullptr && self->promote_when_ready;
}

void Member::MoveLeader(uint64_t id, absl::AnyInvocable<void(const absl::Status&)> done) {
  consensus_->Post([this, id, done = std::move(done)]() mutable {
    const auto view = membership();
    const cluster::Member* member = view->Find(id);
    if (!is_leader()) return done(NotLeaderError());
    if (member == nullptr || member->is_learner) return done(BadLeaderTransfereeError());
    LOG_INFO("leadership transfer starting", {"local-member-id", base::IdToHex(id_)},
             {"current-leader-member-id", base::IdToHex(leader())},
             {"transferee-member-id", base::IdToHex(id)});
    consensus_->node().TransferLeader(id);
    leader_moves_.push_back({.to = id,
                             .deadline = options_.clock->Monotonic() + request_timeout(),
                             .done = std::move(done)});
  });
}

void Member::CheckLeaderMove() {
  if (leader_moves_.empty()) return;
  const base::Duration now = options_.clock->Monotonic();
  // Raft's own word: what is published may be a step behind.
  const raft::NodeStatus status = consensus_->node().GetStatus();
  const bool leads = status.soft_state.role == raft::Role::kLeader;
  for (LeaderMove& move : std::exchange(leader_moves_, {})) {
    if (status.soft_state.lead == move.to) {
      LOG_INFO("leadership transfer finished", {"local-member-id", base::IdToHex(id_)},
               {"transferee-member-id", base::IdToHex(move.to)});
      move.done(absl::OkStatus());
    } else if (now >= move.deadline || (leads && status.lead_transferee != move.to)) {
      // Raft gives a transfer up after an election timeout.
      move.done(TimeoutLeaderTransferError());
    } else {
      leader_moves_.push_back(std::move(move));
    }
  }
}

absl::StatusOr<peer::Answer> Member::AskLeader(const peer::Question& question,
                                               base::Duration timeout) {
  const auto view = membership();
  const cluster::Member* to = view->Find(leader());
  if (to == nullptr) return NoLeaderError();
  absl::Status failure = NoLeaderError();
  for (const std::string& url : to->peer_urls) {
    auto answer = transport_.Ask(url, question, timeout);
    if (answer.ok()) return answer;
    failure = answer.status();
  }
  return failure;
}

void Member::HandOverLeadership() {
  if (!is_leader()) {
    LOG_INFO("skipped leadership transfer; local server is not leader",
             {"local-member-id", base::IdToHex(id_)},
             {"current-leader-member-id", base::IdToHex(leader())});
    return;
  }
  const std::vector<uint64_t> voters = membership()->Voters();
  if (voters.size() <= 1) {
    LOG_INFO("skipped leadership transfer for single voting member cluster",
             {"local-member-id", base::IdToHex(id_)},
             {"current-leader-member-id", base::IdToHex(leader())});
    return;
  }
  uint64_t to = 0;
  base::Duration longest{};
  for (const uint64_t id : voters) {
    const auto since = id == id_ ? std::nullopt : transport_.ActiveSince(id);
    if (since && (to == 0 || *since < longest)) {
      to = id;
      longest = *since;
    }
  }
  if (to == 0) {
    LOG_WARN("leadership transfer failed", {"local-member-id", base::IdToHex(id_)},
             {"error", "no other voter is reachable"});
    return;
  }
  struct Wait {
    std::mutex mutex;
    std::condition_variable wake;
    bool over = false;  // guarded by mutex
    absl::Status status;
  };
  const auto wait = std::make_shared<Wait>();
  MoveLeader(to, [wait](const absl::Status& status) {
    const std::lock_guard lock(wait->mutex);
    wait->over = true;
    wait->status = status;
    wait->wake.notify_all();
  });
  std::unique_lock lock(wait->mutex);
  // The move ends by its own timeout, unless the consensus thread hangs.
  constexpr base::Duration kGrace = std::chrono::seconds(1);
  wait->wake.wait_for(lock, request_timeout() + kGrace, [&] { return wait->over; });
  if (!wait->over || !wait->status.ok()) {
    LOG_WARN("leadership transfer failed", {"local-member-id", base::IdToHex(id_)},
             {"error", wait->over ? wait->status : TimeoutLeaderTransferError()});
    return;
  }
  // Proposals that were sent here before the others knew the successor are still to be passed on.
  lock.unlock();
  std::this_thread::sleep_for(std::chrono::milliseconds(100));
}

}  // namespace member
