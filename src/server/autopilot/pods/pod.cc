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

// It exists once the record has had this member.
std::string AdmissionPath(const member::MemberOptions& options) {
  return base::JoinPath(member::PathsOf(options).member_dir, "in-record");
}

}  // namespace

MemberFacts Pod::FactsOf(member::Member& member) const {
  MemberFacts facts{.leader = member.leader(),
                    .view = member.membership(),
                    .restore = options_.restore,
                    .revision = member.store().current_revision(),
                    .auth_revision = std::max<uint64_t>(member.auth().policy()->revision, 1)};
  facts.own = {.holding = Holding::kMember,
               .cluster_id = member.cluster_id(),
               .member_id = member.id(),
               .has_quorum = member.ready() && facts.leader != 0 && !member.is_learner(),
               .last_term = member.status().leaderless_last_term,
               .last_index = member.status().leaderless_last_index};
  const cluster::Member* const own = facts.view->Find(member.id());
  const bool is_listed_voter = own != nullptr && !own->is_learner;
  facts.votes = is_listed_voter && !member.is_learner();
  const std::optional<Admission> admitted = admission();
  facts.was_recorded = admitted.has_value();
  facts.has_served_in_this_pod = admitted.has_value() && admitted->pod_uid == options_.uid;
  facts.epoch = admitted.transform([](const Admission& one) { return one.epoch; });
  facts.own.has_joined = is_listed_voter || facts.was_recorded;
  return facts;
}

Pod::Pod(PodOptions options, Release& release, const base::Clock& clock)
    : options_(std::move(options)), release_(release), clock_(clock), watch_log_(clock) {}

PodState Pod::state() const {
  const base::MutexLock lock(mutex_);
  PodState state = state_;
  state.is_stopping = is_stopping_;
  state.has_quorum &= !has_let_go_;
  return state;
}

absl::Status Pod::ReadAdmission(const member::MemberOptions& options) {
  const absl::StatusOr<std::string> text = base::ReadFile(*options.files, AdmissionPath(options));
  if (!text.ok() && !absl::IsNotFound(text.status())) return text.status();
  const base::MutexLock lock(mutex_);
  admission_ = text.ok() ? std::optional(DecodeAdmission(*text)) : std::nullopt;
  return absl::OkStatus();
}

absl::Status Pod::WriteAdmission(const member::MemberOptions& options, const Admission& admission) {
  RETURN_IF_ERROR(base::WriteFileAtomically(*options.files, AdmissionPath(options),
                                            EncodeAdmission(admission), 0600));
  return ReadAdmission(options);
}

std::optional<Admission> Pod::admission() const {
  const base::MutexLock lock(mutex_);
  return admission_;
}

void Pod::Publish(const PodState& state) {
  const base::MutexLock lock(mutex_);
  state_ = state;
}

void Pod::OnClosed() {
  Publish({.holding = Holding::kFiles});
  watch_log_.OnProgress();
  left_out_since_.reset();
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

absl::Status Pod::UpdateRecord(member::Member& member, MemberFacts facts) {
  RETURN_IF_ERROR(base::Annotate(facts.around.record.status(),
                                 fmt::format("the ConfigMap {} cannot be read", names().Record())));
  const Record stored = facts.around.record->value_or(Record());
  facts.view = member.membership();  // no older than the record
  const Record updated = RecordAfter(stored, names(), facts);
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
  if (!SeemsLeftOut(facts)) {
    left_out_since_.reset();
    return absl::OkStatus();
  }
  if (!left_out_since_.has_value()) left_out_since_ = clock_.Monotonic();
  if (clock_.Monotonic() - *left_out_since_ < kLeftOutTimeMax) return absl::OkStatus();
  may_be_member_ = true;
  return member::WithFault(
      member::Fault::kRemoved,
      absl::NotFoundError("the other pods have a leader, which does not reach this member. It "
                          "keeps its data if they still list it"));
}

absl::Status Pod::TryToAdmit(member::Member& member) {
  MemberFacts facts = FactsOf(member);
  const auto ensure_auth = [&] {
    return base::Annotate(EnsureAuth(member, release_, options_.bcrypt_cost), "auth is not on yet");
  };
  if (facts.has_served_in_this_pod) return ensure_auth();
  facts.around.record = release_.ReadRecord();
  if (facts.around.RecordSupersedes(member.cluster_id(), facts.epoch))
    return Retire(DecideRun(names(), facts), member.cluster_id());
  // Others can join a survivor once it serves, and must then find its epoch in the record.
  if (facts.was_recorded && admission()->pod_uid.empty()) {
    RETURN_IF_ERROR(UpdateRecord(member, facts));
    facts.around.record = release_.ReadRecord();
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
  RETURN_IF_ERROR(ensure_auth());
  if (!facts.was_recorded) RETURN_IF_ERROR(UpdateRecord(member, facts));
  const Record* const record = facts.around.known_record();
  return WriteAdmission(member.options(),
                        {.epoch = record != nullptr ? record->epoch : facts.epoch.value_or(0),
                         .pod_uid = options_.uid});
}

absl::Status Pod::Admit(member::Member& member, absl::FunctionRef<absl::Status()> loss) {
  WaitLog log(clock_);
  while (true) {
    RETURN_IF_ERROR(loss());
    absl::Status admitted = TryToAdmit(member);
    if (admitted.ok() || member::FaultOf(admitted).has_value()) return admitted;
    log.Say(base::Message(admitted));
    RETURN_IF_ERROR(release_.Pause(kBusyLookInterval));
  }
}

absl::Status Pod::Watch(member::Member& member) {
  MemberFacts facts = FactsOf(member);
  Publish(facts.own);
  if (member.ready()) may_campaign_ = true;  // it has caught up with a leader that was allowed to
  // It has applied that before this start, and no peer may be left to tell it.
  if (!member.ready() && facts.view->removed.contains(member.id())) {
    return member::WithFault(member::Fault::kRemoved,
                             absl::NotFoundError("its data is that of a member that was removed"));
  }
  const bool is_stopping = is_stopping_;
  const bool leads = facts.leader == member.id();
  if (facts.own.has_quorum && facts.votes && !leads && !is_stopping) {
    watch_log_.OnProgress();
    left_out_since_.reset();
    return absl::OkStatus();
  }
  const bool has_news = is_stopping && !std::exchange(has_looked_while_stopping_, true);
  if (has_let_go_ || (clock_.Monotonic() < next_look_ && !has_news)) return absl::OkStatus();

  facts.around = ReadRelease();
  if (facts.leader == 0 && !may_campaign_ && facts.around.record.ok() &&
      !facts.around.record->has_value())
    facts.backups = release_.FindBackups();
  if (facts.leader == 0 && MayCampaign(names(), facts)) may_campaign_ = true;
  Surroundings around = std::move(facts.around);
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
  facts.backups = asked_for.backups;
  facts.leader = LivingLeader(facts);
  if (leads && (has_news || clock_.Monotonic() >= next_position_)) {
    facts.position = member.status().last_write_index;
    next_position_ = clock_.Monotonic() + kPositionInterval;
  }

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
      next_epoch_ = facts.around.known_record()->epoch + 1;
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
