#include "member/controllers/leader_probe.h"

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "base/log.h"

namespace member {
namespace {

constexpr base::Duration kWaitBeforeProbe = std::chrono::milliseconds(100);
constexpr base::Duration kSilenceThreshold = std::chrono::milliseconds(250);
constexpr int kSilentRoundTripsMin = 10;
// An overloaded leader falls silent now and then, for times that vary widely.
constexpr int kSilentWaitsMin = 4;
constexpr base::Duration kWaitRememberedFor = std::chrono::seconds(10);
constexpr base::Duration kThresholdRaisedFor = std::chrono::hours(1);
constexpr base::Duration kProbeCheckInterval = std::chrono::milliseconds(25);
// A longer time between two checks is a stall of this member, which the leader may share.
constexpr base::Duration kProbeCheckGapMax = 3 * kProbeCheckInterval;

}  // namespace

void LeaderProbe::OnMessage(const raft::Message& message, base::Duration arrived) {
  OnHeard(message.from, arrived);
  if (message.type == raft::MessageType::kHeartbeat && message.reject_hint != 0)
    consenting_term_ = std::max(consenting_term_, message.term);
  if (message.type != raft::MessageType::kHeartbeatResp || message.index == 0 ||
      message.term != context_.node.term()) {
    return;
  }
  FollowLeader(context_.Now());
  doubt_.warned = std::min(doubt_.warned, arrived);
  if (message.index == std::to_underlying(Notice::kSilent)) {
    doubt_.found_silent_by.insert(message.from);
  } else {
    doubt_.found_silent_by.erase(message.from);
  }
  Check();
}

void LeaderProbe::OnHeard(raft::NodeId from, base::Duration at) {
  if (from == leader_) {
    NoteWait(at);
    heard_ = std::max(heard_, at);
    doubt_ = {};
  }
  if (from != given_up_) return;
  given_up_ = raft::kNoNode;
  if (at - given_up_at_ > context_.options.election_timeout()) return;
  raised_threshold_ = 2 * Threshold(at);
  raised_until_ = at + kThresholdRaisedFor;
  LOG_WARN("the silent leader is back; waiting longer before an early election for an hour",
           {"leader-member-id", base::IdToHex(from)},
           {"threshold", base::DurationText(raised_threshold_)});
}

void LeaderProbe::NoteWait(base::Duration until) {
  if (kSilentWaitsMin * (until - heard_) <= kSilenceThreshold) return;  // spares the search
  const base::Duration since = std::max(heard_, context_.oldest_call());
  if (since >= until || (until < slowest_until_ && until - since < slowest_)) return;
  slowest_ = until - since;
  slowest_until_ = until + kWaitRememberedFor;
}

base::Duration LeaderProbe::Threshold(base::Duration now) const {
  return now < raised_until_ ? raised_threshold_ : kSilenceThreshold;
}

void LeaderProbe::FollowLeader(base::Duration now) {
  const raft::RawNode& node = context_.node;
  if (leader_ == node.lead() && term_ == node.term()) return;
  leader_ = node.lead();
  term_ = node.term();
  heard_ = now;
  doubt_ = {};
}

void LeaderProbe::Check() {
  const base::Duration now = context_.Now();
  FollowLeader(now);
  if (!context_.options.probes_silent_leader || leader_ == raft::kNoNode || leader_ == context_.id)
    return;
  const std::vector<raft::NodeId> voters = context_.node.conf_state().voters;
  if (!MayDoubt(voters)) {
    doubt_ = {};
    return;
  }
  // A large message may be on its way.
  if (doubt_.probe.has_value() && LeaderFacts().received_bytes != doubt_.probe->received_bytes)
    OnHeard(leader_, now);
  if (!doubt_.probe.has_value()) ProbeIfDue(now);
  if (doubt_.probe.has_value()) Judge(*doubt_.probe, voters, now);
}

void LeaderProbe::CheckAt(base::Duration due) {
  context_.raft.PostAt(due, [this, number = ++checks_] {
    if (number == checks_) Check();
  });
}

// A member whose disk is stuck could not vote for the successor.
bool LeaderProbe::MayDoubt(const std::vector<raft::NodeId>& voters) const {
  return consenting_term_ == term_ && context_.options.pre_vote && voters.size() > 2 &&
         !context_.status.stuck_on_disk && std::ranges::find(voters, context_.id) != voters.end();
}

peer::PeerFacts LeaderProbe::LeaderFacts() const {
  const std::vector<peer::PeerFacts> peers = context_.transport.Peers();
  const auto found = std::ranges::find(peers, leader_, &peer::PeerFacts::id);
  return found == peers.end() ? peer::PeerFacts() : *found;
}

void LeaderProbe::ProbeIfDue(base::Duration now) {
  const base::Duration oldest_call = context_.oldest_call();
  const bool call_waits = oldest_call != base::Duration::max();
  const base::Duration wanted =
      call_waits ? std::min(doubt_.warned, oldest_call + kWaitBeforeProbe) : doubt_.warned;
  if (wanted == base::Duration::max()) return;
  const base::Duration due = std::max(wanted, heard_ + kWaitBeforeProbe);
  if (now < due) return CheckAt(due);

  const peer::PeerFacts facts = LeaderFacts();
  const auto view = context_.state.membership().view();
  const cluster::Member* const leader = view->Find(leader_);
  if (leader == nullptr || !facts.round_trip.has_value()) return;
  const base::Duration silence =
      std::max({Threshold(now), kSilentRoundTripsMin * *facts.round_trip,
                now < slowest_until_ ? kSilentWaitsMin * slowest_ : base::Duration::zero()});
  const base::Duration timeout = context_.options.election_timeout();
  if (silence >= timeout) return;

  doubt_.probe = Probe{.received_bytes = facts.received_bytes,
                       .patience = silence - kWaitBeforeProbe,
                       .since = now,
                       .checked = now};
  // A failure says nothing that the silence does not.
  auto on_response = [this, id = leader_](const absl::StatusOr<peer::Answer>& response) {
    if (response.ok()) OnHeard(id, context_.Now());
  };
  context_.peers.Call(*leader, {.path = "/raft/probing", .idempotent = true}, 2 * timeout,
                      context_.OnRaftLoop<peer::Answer>(std::move(on_response)));
}

void LeaderProbe::Judge(Probe& probe, const std::vector<raft::NodeId>& voters, base::Duration now) {
  if (now - std::exchange(probe.checked, now) > kProbeCheckGapMax) probe.since = now;
  const base::Duration deadline = probe.since + probe.patience;
  const bool silent = now >= deadline;

  // A warning is not passed on, or the voters would keep each other in doubt.
  const bool was_warned = doubt_.warned != base::Duration::max() && probe.notice == Notice::kNone;
  const Notice notice = silent ? Notice::kSilent : was_warned ? Notice::kNone : Notice::kProbing;
  if (notice != Notice::kNone && (notice != probe.notice || now >= probe.next_notice)) {
    probe.notice = notice;
    probe.next_notice = now + context_.options.tick;
    Tell(voters, notice);
  }
  if (!silent) return CheckAt(std::min(deadline, now + kProbeCheckInterval));

  const auto agrees = [this](raft::NodeId voter) {
    return voter == context_.id || doubt_.found_silent_by.contains(voter);
  };
  if (std::ranges::count_if(voters, agrees) <= std::ssize(voters) / 2)
    return CheckAt(now + kProbeCheckInterval);
  given_up_ = leader_;
  given_up_at_ = now;
  detector_.OnLeaderSilent(now - heard_);
}

void LeaderProbe::Tell(const std::vector<raft::NodeId>& voters, Notice notice) {
  std::vector<raft::Message> messages;
  for (const raft::NodeId voter : voters) {
    if (voter == context_.id || voter == leader_) continue;
    messages.push_back({.type = raft::MessageType::kHeartbeatResp,
                        .to = voter,
                        .from = context_.id,
                        .term = term_,
                        .index = std::to_underlying(notice),
                        .reject_hint = static_cast<uint64_t>(context_.status.fitness.load())});
  }
  context_.transport.Send(std::move(messages));
}

}  // namespace member
