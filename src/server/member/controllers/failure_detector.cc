#include "member/controllers/failure_detector.h"

#include <algorithm>
#include <iterator>
#include <vector>

#include "base/bytes.h"
#include "base/log.h"

namespace member {
namespace {

constexpr base::Duration kTickAdvanceWindow = std::chrono::seconds(5);  // as etcd

}  // namespace

FailureDetector::FailureDetector(const ControllerContext& context, LeaseExpiry& leases)
    : context_(context),
      leases_(leases),
      advance_until_(context.options.initial_election_tick_advance
                         ? context.Now() + kTickAdvanceWindow
                         : base::Duration::min()) {}

void FailureDetector::Tick(base::Duration now) {
  raft::RawNode& node = context_.node;
  if (node.lead() != raft::kNoNode) advance_until_ = base::Duration::min();
  if (now > advance_until_) return;

  const std::vector<raft::NodeId> voters = node.conf_state().voters;
  const auto is_reached = [this](raft::NodeId id) {
    return id != context_.id && context_.transport.ActiveSince(id).has_value();
  };
  // etcd waits for two peers. A cluster that has never had a leader has none to disturb.
  const bool is_new = context_.options.pre_vote && node.term() <= 1;
  if (std::count_if(voters.begin(), voters.end(), is_reached) < (is_new ? 1 : 2)) return;
  advance_until_ = base::Duration::min();

  // The two ticks that are left let the heartbeat of a leader arrive.
  const int ticks = context_.options.election_ticks - 2;
  LOG_INFO("initialized peer connections; fast-forwarding election ticks",
           {"local-member-id", base::IdToHex(context_.id)}, {"forward-ticks", ticks});
  for (int i = 0; i < ticks; ++i) node.Tick();
}

void FailureDetector::OnPeerDown(raft::NodeId id) {
  if (id != context_.node.lead() || !GiveUpLeader(LeaderFailure::kRefuses)) return;
  LOG_WARN("the leader refuses connections; starting an election early",
           {"leader-member-id", base::IdToHex(id)});
}

void FailureDetector::OnLeaderSilent(base::Duration silence) {
  const raft::NodeId id = context_.node.lead();
  if (!GiveUpLeader(LeaderFailure::kSilent)) return;
  LOG_WARN("the leader is silent towards a quorum; starting an election early",
           {"leader-member-id", base::IdToHex(id)}, {"silent-for", base::DurationText(silence)});
}

bool FailureDetector::GiveUpLeader(LeaderFailure failure) {
  raft::RawNode& node = context_.node;
  leases_.OnLeaderGivenUp();
  if (!context_.options.pre_vote || node.role() != raft::Role::kFollower) return false;
  std::vector<raft::NodeId> voters = node.conf_state().voters;
  std::erase(voters, node.lead());
  if (voters.size() < 2 || !node.ForgetLeader().ok()) return false;  // one alone has no quorum
  context_.observer.OnEarlyElection(failure);

  if (context_.status.fitness != Fitness::kFit) return true;  // it only votes
  const base::Duration now = context_.Now();
  const base::Duration turn = context_.options.tick / 4;
  const auto rank = std::count_if(voters.begin(), voters.end(),
                                  [this](raft::NodeId voter) { return voter < context_.id; });
  // Half a turn lets the others notice too.
  CampaignAt(now + turn / 2 + rank * turn, {.number = ++suspicions_,
                                            .term = node.term(),
                                            .round = std::ssize(voters) * turn,
                                            .give_up = now + context_.options.election_timeout()});
  return true;
}

void FailureDetector::CampaignAt(base::Duration due, const Suspicion& suspicion) {
  context_.raft.PostAt(due, [this, suspicion] {
    raft::RawNode& node = context_.node;
    const base::Duration now = context_.Now();
    // In a later term an election is under way, which another campaign would only disturb.
    if (suspicion.number != suspicions_ || node.lead() != raft::kNoNode ||
        node.term() != suspicion.term || now > suspicion.give_up) {
      return;
    }
    node.Campaign();
    CampaignAt(now + suspicion.round, suspicion);
  });
}

}  // namespace member
