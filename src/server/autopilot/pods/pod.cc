#include "pods/pod.h"

#include <algorithm>
#include <set>
#include <utility>

#include "auth/policy.h"
#include "base/bytes.h"
#include "base/log.h"
#include "base/status.h"
#include "member/fault.h"
#include "member/stored_log.h"
#include "pods/root_user.h"

namespace pods {
namespace {

// Between two calls to the API server. A voter that follows a leader makes none.
constexpr base::Duration kLookInterval = std::chrono::seconds(2);
constexpr base::Duration kBusyLookInterval = std::chrono::milliseconds(500);
// Between two writes of the record's position. The keeper's default RPO is the same.
constexpr base::Duration kPositionInterval = std::chrono::seconds(10);
constexpr base::Duration kLeftOutTimeMax = std::chrono::seconds(15);
constexpr char kLacksChanges[] = "its data is an old copy, which is behind the record";

// It exists once the record has had this member, which may then start without the API server.
std::string AdmissionPath(const member::MemberOptions& options) {
  return base::JoinPath(member::PathsOf(options).member_dir, "in-record");
}

Position AppliedBy(member::Member& member) {
  return {.index = member.applied_index(),
          .changes = member.store().current_revision() +
                     static_cast<int64_t>(member.auth().policy()->revision)};
}

}  // namespace

MemberFacts Pod::FactsOf(member::Member& member) const {
  MemberFacts facts{.leader = member.leader(),
                    .view = member.membership(),
                    .restore = options_.restore,
                    .applied = AppliedBy(member),
                    .revision = member.store().current_revision()};
  facts.own = {.holding = Holding::kMember,
               .cluster_id = member.cluster_id(),
               .member_id = member.id(),
               .has_quorum = member.ready() && facts.leader != 0 && !member.is_learner(),
               .last_term = member.status().leaderless_last_term,
               .last_index = member.status().leaderless_last_index};
  const cluster::Member* const own = facts.view->Find(member.id());
  const bool is_listed_voter = own != nullptr && !own->is_learner;
  facts.votes = is_listed_voter && !member.is_learner();
  facts.was_recorded = base::Exists(*member.options().files, AdmissionPath(member.options()));
  facts.own.has_joined = is_listed_voter || facts.was_recorded;
  return facts;
}

Pod::Pod(PodOptions options, Release& release, const base::Clock& clock)
    : options_(std::move(options)), release_(release), clock_(clock), watch_log_(clock) {}

PodState Pod::state() const {
  const base::MutexLock lock(mutex_);
  PodState state = state_;
  state.is_stopping = is_stopping_ || is_old_copy_;
  state.has_quorum &= !has_let_go_ && !is_old_copy_;
  return state;
}

void Pod::Publish(const PodState& state) {
  const base::MutexLock lock(mutex_);
  state_ = state;
}

void Pod::OnClosed() {
  Publish({.holding = Holding::kFiles});
  watch_log_.OnProgress();
  left_out_since_.reset();
  is_admitted_ = is_old_copy_ = false;
}

bool Pod::MayStop() const {
  const base::MutexLock lock(mutex_);
  return has_let_go_ || state_.holding != Holding::kMember;
}

// The record first: a pod that is added after it was read changes its version.
Surroundings Pod::ReadRelease() {
  Surroundings around{.record = release_.ReadRecord()};
  around.replicas = release_.Replicas();
  return around;
}

void Pod::AskPeers(const cluster::Membership::View& view, Surroundings* around) {
  std::set<int> ordinals;
  for (int i = 0; i < std::min(around->replicas.value_or(0), kPodsMax); ++i) ordinals.insert(i);
  if (const Record* const record = around->known_record()) {
    for (const auto& [id, ordinal] : record->members) {
      if (!view.removed.contains(id)) ordinals.insert(ordinal);
    }
  }
  for (const auto& [id, member] : view.members) {
    if (const std::optional<int> ordinal = names().OrdinalOf(member)) ordinals.insert(*ordinal);
  }
  ordinals.erase(names().ordinal);
  around->peers = release_.Ask(ordinals);
}

absl::Status Pod::UpdateRecord(member::Member& member, MemberFacts facts, bool has_gone_on_alone) {
  RETURN_IF_ERROR(base::Annotate(facts.around.record.status(),
                                 fmt::format("the ConfigMap {} cannot be read", names().Record())));
  const Record stored = facts.around.record->value_or(Record());
  Record updated = stored;
  if (has_gone_on_alone) {
    // Its log may lack an addition, whose member is then never removed.
    updated.members.clear();
    updated.position = {};
  }
  facts.view = member.membership();  // no older than the record
  updated = RecordAfter(std::move(updated), names(), facts);
  if (updated == stored) return absl::OkStatus();
  return base::Annotate(release_.WriteRecord(updated),
                        fmt::format("the ConfigMap {} cannot be written", names().Record()));
}

absl::Status Pod::Retire(const RunDecision& decision, uint64_t cluster_id) {
  retired_cluster_ = cluster_id;
  return member::WithFault(member::Fault::kRemoved, absl::NotFoundError(decision.reason));
}

// Nobody tells such a member of its removal, so its next start asks.
absl::Status Pod::CheckNotLeftOut(const MemberFacts& facts) {
  // It began to serve while it could not read the record.
  std::optional<std::string> old_data;
  if (is_admitted_ && facts.leader == facts.own.member_id) {
    old_data = MissedChanges(names(), facts) != 0 ? kLacksChanges : SignOfOldData(names(), facts);
  }
  if (!old_data.has_value() && !SeemsLeftOut(facts)) {
    left_out_since_.reset();
    return absl::OkStatus();
  }
  if (!left_out_since_.has_value()) left_out_since_ = clock_.Monotonic();
  if (clock_.Monotonic() - *left_out_since_ < kLeftOutTimeMax) return absl::OkStatus();
  may_be_member_ = true;
  return member::WithFault(member::Fault::kRemoved,
                           absl::NotFoundError(old_data.value_or(
                               "the other pods have a leader, which does not reach this member. It "
                               "keeps its data if they still list it")));
}

std::string Pod::MissedPath(const member::MemberOptions& options) {
  return base::JoinPath(member::PathsOf(options).member_dir, "missed-changes");
}

absl::Status Pod::CheckReachesRecord(member::Member& member, MemberFacts facts) {
  if (MissedChanges(names(), facts) == 0) return absl::OkStatus();
  RETURN_IF_ERROR(base::Annotate(
      AwaitCall(release_, [&](member::StatusCallback done) { member.Read(std::move(done)); }),
      "it has not caught up with the record"));
  facts.applied = AppliedBy(member);
  const int64_t missed = MissedChanges(names(), facts);
  if (missed == 0) return absl::OkStatus();
  RETURN_IF_ERROR(base::WriteFileAtomically(*member.options().files, MissedPath(member.options()),
                                            std::to_string(missed), 0600));
  RETURN_IF_ERROR(AwaitOtherCopies(std::move(facts)));
  return member::WithFault(member::Fault::kRemoved, absl::NotFoundError(kLacksChanges));
}

// The rest of its quorum is as old, and needs this member for the read that shows it.
absl::Status Pod::AwaitOtherCopies(MemberFacts facts) {
  is_old_copy_ = true;
  const auto is_unaware = [](const auto& peer) {
    return peer.second.ok() && peer.second->holding == Holding::kMember &&
           !peer.second->is_stopping;
  };
  for (const base::Duration end = clock_.Monotonic() + kLeftOutTimeMax; clock_.Monotonic() < end;) {
    AskPeers(*facts.view, &facts.around);
    if (std::ranges::none_of(facts.around.peers, is_unaware)) break;
    RETURN_IF_ERROR(release_.Pause(kWatchInterval));
  }
  return absl::OkStatus();
}

absl::Status Pod::TryToAdmit(member::Member& member) {
  MemberFacts facts = FactsOf(member);
  facts.around.record = release_.ReadRecord();
  if (facts.around.RecordNamesAnother(member.cluster_id()))
    return Retire(DecideRun(names(), facts), member.cluster_id());
  if (has_gone_on_alone_) {
    RETURN_IF_ERROR(UpdateRecord(member, facts, /*has_gone_on_alone=*/true));
    has_gone_on_alone_ = false;
    facts.around.record = release_.ReadRecord();
  }
  if (!facts.around.record.ok()) {
    facts.around.replicas = kPodsMax;  // any of them may run
    AskPeers(*facts.view, &facts.around);
  }
  if (const cluster::Member* const own = facts.view->Find(member.id());
      facts.view->members.size() == 1 && own != nullptr &&
      names().OrdinalOf(*own) != names().ordinal) {
    RETURN_IF_ERROR(AwaitProposal(release_, [&](member::ProposalPtr proposal) {
      member.UpdateMember(member.id(), member.options().peer_urls, std::move(proposal));
    }));
  }
  facts.view = member.membership();  // no older than the record
  if (const auto reason = ReasonNotToServe(names(), facts)) return absl::UnavailableError(*reason);
  RETURN_IF_ERROR(CheckReachesRecord(member, facts));
  RETURN_IF_ERROR(
      base::Annotate(EnsureAuth(member, release_, options_.bcrypt_cost), "auth is not on yet"));
  if (facts.was_recorded) return absl::OkStatus();
  RETURN_IF_ERROR(UpdateRecord(member, facts));
  return base::WriteFileAtomically(*member.options().files, AdmissionPath(member.options()), "",
                                   0600);
}

absl::Status Pod::Admit(member::Member& member, absl::FunctionRef<absl::Status()> loss) {
  WaitLog log(clock_);
  while (true) {
    RETURN_IF_ERROR(loss());
    absl::Status admitted = TryToAdmit(member);
    is_admitted_ = admitted.ok();
    if (admitted.ok() || member::FaultOf(admitted).has_value()) return admitted;
    log.Say(base::Message(admitted));
    RETURN_IF_ERROR(release_.Pause(kBusyLookInterval));
  }
}

absl::Status Pod::Watch(member::Member& member) {
  MemberFacts facts = FactsOf(member);
  Publish(facts.own);
  // It has applied that before this start, and no peer may be left to tell it.
  if (!member.ready() && facts.view->removed.contains(member.id())) {
    return member::WithFault(member::Fault::kRemoved,
                             absl::NotFoundError("its data is that of a member that was removed"));
  }
  const bool is_stopping = is_stopping_;
  const bool leads = facts.leader == member.id();
  if (facts.leader != 0 && facts.votes && !leads && !is_stopping) {
    watch_log_.OnProgress();
    left_out_since_.reset();
    return absl::OkStatus();
  }
  const bool has_news = is_stopping && !std::exchange(has_looked_while_stopping_, true);
  if (has_let_go_ || (clock_.Monotonic() < next_look_ && !has_news)) return absl::OkStatus();

  Surroundings around = ReadRelease();
  const bool shrinks = std::ranges::any_of(
      facts.view->members, [&](const auto& one) { return IsBeyond(names(), one.second, around); });
  if (!leads || shrinks || is_stopping) AskPeers(*facts.view, &around);
  next_look_ = clock_.Monotonic() + (shrinks || is_stopping ? kBusyLookInterval : kLookInterval);
  // Those calls may have taken seconds.
  const MemberFacts asked_for = std::exchange(facts, FactsOf(member));
  if (facts.leader != asked_for.leader || facts.view != asked_for.view) {
    next_look_ = {};
    return absl::OkStatus();
  }
  facts.own.is_stopping = is_stopping;
  facts.around = std::move(around);
  facts.leader = LivingLeader(facts);
  facts.records_position = is_admitted_ && (has_news || clock_.Monotonic() >= next_position_);
  if (facts.records_position) next_position_ = clock_.Monotonic() + kPositionInterval;

  absl::Status taken = Take(DecideRun(names(), facts), member, facts);
  if (member::FaultOf(taken).has_value()) return taken;
  RETURN_IF_ERROR(CheckNotLeftOut(facts));
  if (is_stopping) {
    const std::optional<std::string> reason = ReasonToStay(names(), facts);
    has_let_go_ = !reason.has_value();
    if (reason.has_value()) taken.Update(absl::UnavailableError(*reason));
  }
  if (taken.ok()) {
    watch_log_.OnProgress();
  } else {
    watch_log_.Say(base::Message(taken));
  }
  return absl::OkStatus();
}

// An error without a fault is a reason to wait.
absl::Status Pod::Take(const RunDecision& decision, member::Member& member,
                       const MemberFacts& facts) {
  switch (decision.step) {
    case RunStep::kGoOn:
      return absl::OkStatus();
    case RunStep::kRetire:
      return Retire(decision, member.cluster_id());
    case RunStep::kGoOnAlone:
      goes_on_alone_ = true;
      return member::WithFault(
          member::Fault::kLostPeers,
          absl::UnavailableError("a majority has lost its data, and this pod is the survivor"));
    case RunStep::kUpdateRecord:
      return UpdateRecord(member, facts);
    case RunStep::kHandOver:
      LOG_INFO("autopilot hands the leadership to a pod within the replicas",
               {"member-id", base::IdToHex(decision.member)});
      return AwaitCall(release_, [&](member::StatusCallback done) {
        member.MoveLeader(decision.member, std::move(done));
      });
    case RunStep::kRemove:
      RETURN_IF_ERROR(base::Annotate(AwaitProposal(release_,
                                                   [&](member::ProposalPtr proposal) {
                                                     member.RemoveMember(decision.member,
                                                                         std::move(proposal));
                                                   }),
                                     "removing a member beyond the replicas failed"));
      LOG_WARN("autopilot removed a member beyond the replicas",
               {"member-id", base::IdToHex(decision.member)});
      return absl::OkStatus();
    case RunStep::kWait:
      break;
  }
  return absl::UnavailableError(decision.reason);
}

}  // namespace pods
