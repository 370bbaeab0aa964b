#include "member/controllers/reconfig.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/log.h"
#include "member/errors.h"
#include "member/pending_reply.h"

namespace member {
namespace {

// A peer counts as connected for changes of the membership once it has been so for this long.
constexpr base::Duration kSteady = std::chrono::seconds(5);

}  // namespace

void Reconfig::ProposeChange(raft::ConfChangeType type, const cluster::ChangeContext& change,
                             ProposalPtr proposal, bool view_is_current) {
  // Refused here what every member would refuse anyway, so that nothing useless enters the log.
  const uint64_t id = change.member.id;
  const absl::Status valid =
      context_.state.membership().Validate(static_cast<int>(type), change, id);
  if (!valid.ok()) {
    if (view_is_current) return proposal->Done({.status = valid});
    // This member may not have applied a change that another one has acknowledged.
    return context_.raft.Read(
        [this, type, change, waiting = std::move(proposal)](const absl::Status& read) mutable {
          if (!read.ok()) return waiting->Done({.status = read});
          ProposeChange(type, change, std::move(waiting), /*view_is_current=*/true);
        });
  }

  raft::ConfChange entry{.type = type, .node_id = id};
  if (type != raft::ConfChangeType::kRemoveNode)
    entry.context = cluster::EncodeChangeContext(change);
  context_.raft.ProposeConfChange(std::move(entry), std::move(proposal));
}

uint64_t Reconfig::AddMember(std::vector<std::string> peer_urls, bool learner,
                             ProposalPtr proposal) {
  std::sort(peer_urls.begin(), peer_urls.end());
  const auto seconds =
      std::chrono::duration_cast<std::chrono::seconds>(context_.options.clock->Wall()).count();
  const uint64_t id = base::MemberId(peer_urls, std::to_string(seconds));
  if (absl::Status unsafe = CheckAddition(learner); !unsafe.ok()) {
    proposal->Done({.status = std::move(unsafe)});
    return id;
  }
  bool promote = false;
  if (const auto view = membership(); context_.options.strict_reconfig_check && !learner &&
                                      view->Voters().size() == 1 &&
                                      view->Learners().size() < context_.options.max_learners) {
    // As a voter that has not started it would make a quorum of two, and stop every write.
    LOG_WARN(
        "the second member of a cluster of one is added as a learner, so that writes go on; it "
        "is promoted once it has caught up",
        {"member-id", base::IdToHex(id)}, {"peer-urls", peer_urls});
    learner = promote = true;
  }
  ProposeChange(learner ? raft::ConfChangeType::kAddLearnerNode : raft::ConfChangeType::kAddNode,
                {.member = {.id = id,
                            .peer_urls = std::move(peer_urls),
                            .is_learner = learner,
                            .promote_when_ready = promote}},
                std::move(proposal));
  return id;
}

bool Reconfig::IsConnected(uint64_t id, base::Duration at_least) const {
  if (id == context_.id) return true;
  const auto since = context_.transport.ActiveSince(id);
  return since && context_.Now() - *since >= at_least;
}

size_t Reconfig::ConnectedVoters(base::Duration at_least) const {
  size_t connected = 0;
  for (const uint64_t id : membership()->Voters()) connected += IsConnected(id, at_least) ? 1 : 0;
  return connected;
}

absl::Status Reconfig::CheckAddition(bool learner) const {
  if (!context_.options.strict_reconfig_check) return absl::OkStatus();
  const auto view = membership();
  const size_t voters = view->Voters().size();
  const bool replaced = std::any_of(view->members.begin(), view->members.end(),
                                    [](const auto& m) { return m.second.promote_when_ready; });
  if (!learner && (replaced || (voters > 1 && view->StartedVoters() < (voters + 1) / 2 + 1)))
    return NotEnoughStartedError();
  if (voters > 1 && ConnectedVoters(kSteady) < (voters + 1) / 2 + 1) return UnhealthyError();
  return absl::OkStatus();
}

absl::Status Reconfig::CheckRemoval(uint64_t id) const {
  const auto view = membership();
  const cluster::Member* member = view->Find(id);
  if (!context_.options.strict_reconfig_check || member == nullptr || member->is_learner)
    return absl::OkStatus();
  // What is left must be a quorum of started members.
  const size_t left = view->Voters().size() - 1;
  if (left == 0 || view->StartedVoters(/*except=*/id) < left / 2 + 1)
    return NotEnoughStartedError();
  // The quorum must hold without it, even if it seems to be down: it may reach the leader though
  // this member does not reach it. Then the others need not have been connected for long.
  const size_t others = IsConnected(id, {}) ? ConnectedVoters(kSteady) - 1 : ConnectedVoters({});
  return others < left / 2 + 1 ? UnhealthyError() : absl::OkStatus();
}

absl::Status Reconfig::CheckPromotion() const {
  const auto view = membership();
  const bool too_few = view->StartedVoters() + 1 < (view->Voters().size() + 1) / 2 + 1;
  return context_.options.strict_reconfig_check && too_few ? NotEnoughStartedError()
                                                           : absl::OkStatus();
}

absl::Status Reconfig::CheckChange(const raft::ConfChange& change) const {
  if (change.type == raft::ConfChangeType::kRemoveNode) return CheckRemoval(change.node_id);
  if (change.type == raft::ConfChangeType::kUpdateNode) return absl::OkStatus();
  if (membership()->Find(change.node_id) != nullptr) return CheckPromotion();
  return CheckAddition(change.type == raft::ConfChangeType::kAddLearnerNode);
}

void Reconfig::RemoveMember(uint64_t id, ProposalPtr proposal) {
  if (absl::Status unsafe = CheckRemoval(id); !unsafe.ok())
    return proposal->Done({.status = std::move(unsafe)});
  ProposeChange(raft::ConfChangeType::kRemoveNode, {.member = {.id = id}}, std::move(proposal));
}

void Reconfig::UpdateMember(uint64_t id, std::vector<std::string> peer_urls, ProposalPtr proposal) {
  // etcd 3.6.5 stores is_learner along with the URLs; later releases ignore it.
  const auto view = membership();
  const cluster::Member* present = view->Find(id);
  const bool learner = present != nullptr && present->is_learner;
  ProposeChange(raft::ConfChangeType::kUpdateNode,
                {.member = {.id = id, .peer_urls = std::move(peer_urls), .is_learner = learner}},
                std::move(proposal));
}

void Reconfig::ProposePromotion(uint64_t id, ProposalPtr proposal) {
  ProposeChange(raft::ConfChangeType::kAddNode, {.member = {.id = id}, .is_promote = true},
                std::move(proposal));
}

void Reconfig::PromoteMember(uint64_t id, ProposalPtr proposal) {
  const auto view = membership();
  const cluster::Member* member = view->Find(id);
  if (!context_.status.is_leader) return proposal->Done({.status = NotLeaderError()});
  if (member == nullptr) return proposal->Done({.status = MemberNotFoundError()});
  if (!member->is_learner) return proposal->Done({.status = MemberNotLearnerError()});
  context_.raft.Post([this, id, reply = PendingReply<ProposalPtr>(std::move(proposal))]() mutable {
    if (!IsCaughtUp(id)) return reply.Take()->Done({.status = LearnerNotReadyError()});
    if (absl::Status unsafe = CheckPromotion(); !unsafe.ok())
      return reply.Take()->Done({.status = std::move(unsafe)});
    ProposePromotion(id, reply.Take());
  });
}

// As etcd: at least nine tenths of the leader's log.
bool Reconfig::IsCaughtUp(uint64_t id) const {
  const raft::NodeStatus status = context_.node.GetStatus();
  uint64_t own = 0;
  uint64_t match = 0;
  for (const raft::MemberProgress& progress : status.progress) {
    if (progress.id == context_.id) own = progress.match;
    if (progress.id == id) match = progress.match;
  }
  constexpr double kReadyPart = 0.9;
  return match > 0 && static_cast<double>(match) >= static_cast<double>(own) * kReadyPart;
}

void Reconfig::Tick(base::Duration now) {
  if (!context_.status.is_leader) return;
  const auto view = membership();
  for (const auto& [id, member] : view->members) {
    // One that runs has said so by its name; a voter that does not would stop every write.
    if (!member.promote_when_ready || member.name.empty() || !IsConnected(id, {})) continue;
    if (now < next_promotion_ || !IsCaughtUp(id)) continue;
    next_promotion_ = now + kSteady;
    LOG_INFO("promoting the learner that was added in place of a voter; it has caught up",
             {"member-id", base::IdToHex(id)});
    ProposePromotion(id, std::make_unique<CallbackProposal>([id = id](const ApplyResult& result) {
                       if (result.status.ok()) return;
                       LOG_WARN("failed to promote the learner", {"member-id", base::IdToHex(id)},
                                {"error", result.status});
                     }));
  }
}

}  // namespace member
