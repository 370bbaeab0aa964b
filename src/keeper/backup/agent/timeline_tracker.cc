#include "agent/timeline_tracker.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "agent/connect.h"
#include "agent/ended_timelines.h"
#include "base/log.h"
#include "base/status.h"
#include "capture/quorum.h"
#include "catalog/breaks.h"
#include "catalog/histories.h"
#include "catalog/timetable.h"
#include "catalog/windows.h"
#include "ledger/load.h"
#include "repository/notes.h"
#include "restore/history_reader.h"

namespace agent {
namespace {

// A keeper that remembers this cluster goes by that when the stores take longer.
constexpr base::Duration kStoresPatience = std::chrono::seconds(10);

// A copy of the cluster has the current timeline, and has fallen silent. That would stay the
// current one, and `latest` would be its data.
bool IsOfCopyThatIsGone(const catalog::Inventory& stored, const catalog::Timeline& later,
                        const catalog::Timeline& own, catalog::Time now) {
  constexpr base::Duration kThreeHeads = std::chrono::minutes(3);
  return later.cluster_id == own.cluster_id &&
         catalog::Timetable(stored, later).end().value_or(now) < now - kThreeHeads;
}

}  // namespace

absl::Status TimelineTracker::Attach() {
  const base::MutexLock lock(history_mutex_);
  ASSIGN_OR_RETURN(cluster_, OpenCluster(context_.env, context_.cluster));
  const absl::StatusOr<StateFile> remembered =
      LoadState(context_.env.files, StatePath(context_.config.state_dir, context_.cluster.name));
  if (!remembered.ok()) {
    if (!absl::IsNotFound(remembered.status())) {
      LOG_WARN("cannot read the state file; continuing without it",
               {"cluster", context_.cluster.name}, {"error", remembered.status()});
    }
    return Choose(std::nullopt, "");
  }
  SetRetention(remembered->retention);
  SetClock(remembered->clock);
  return Choose(*remembered, "");
}

std::shared_ptr<ActiveTimeline> TimelineTracker::current() const {
  const base::MutexLock lock(mutex_);
  return current_;
}

capture::ExpectedHistory TimelineTracker::expected() const {
  const std::shared_ptr<ActiveTimeline> timeline = current();
  const capture::HistoryMark own =
      timeline == nullptr ? capture::HistoryMark() : timeline->state().mark;
  const base::MutexLock lock(mutex_);
  return {.accepted = expected_.value_or(own), .followed = own};
}

absl::StatusOr<capture::HistoryMark> TimelineTracker::CallCluster(
    const capture::ExpectedHistory& expected) {
  cluster_->Expect(expected);
  absl::StatusOr<capture::HistoryMark> now = cluster_->Now(kMemberTimeout);
  // Without a quorum, the jobs report what each endpoint said.
  if (!now.ok() || !now->quorum) return now;
  const std::vector<std::string> logged = std::exchange(passed_over_, cluster_->PassedOver());
  for (const std::string& line : passed_over_) {
    if (std::ranges::count(logged, line) > 0) continue;
    LOG_WARN("an endpoint is passed over", {"cluster", context_.cluster.name}, {"why", line});
  }
  return now;
}

// Beside another keeper's first backups, a snapshot of a member that lags would look like a
// rollback.
absl::StatusOr<capture::HistoryMark> TimelineTracker::CallFirstTime() {
  absl::StatusOr<capture::HistoryMark> now = CallCluster({});
  if (!now.ok() || now->quorum) return now;
  const std::string url = cluster_->QuorumBeside(*now, kMemberTimeout);
  if (url.empty()) return now;
  now = CallCluster({});  // an election may just have ended
  if (!now.ok() || now->quorum) return now;
  return base::MakeStatus(absl::StatusCode::kUnavailable,
                          "the endpoints lag or are cut off, while {} has a quorum; add that to "
                          "`endpoints`, or wait until they have caught up. If its data was "
                          "wiped, stop it first",
                          url);
}

absl::Status TimelineTracker::Check() {
  const base::MutexLock lock(history_mutex_);
  return CheckLocked();
}

absl::Status TimelineTracker::OnDiverged(const ActiveTimeline& ended, const std::string& why) {
  const base::MutexLock lock(history_mutex_);
  return current().get() == &ended ? Choose(ended.state(), why) : CheckLocked();
}

absl::Status TimelineTracker::CheckLocked() {
  const std::shared_ptr<ActiveTimeline> timeline = current();
  // Read before the cluster is called: what the archive sees meanwhile must not look like a fall.
  const StateFile before = timeline->state();
  ASSIGN_OR_RETURN(const capture::HistoryMark now, CallCluster(expected()));
  const std::string why = capture::WhyAnotherHistory(before.mark, now);
  if (!why.empty() && !now.quorum) return SurvivorIsBehind(why);
  if (why.empty()) timeline->OnMark(now);
  const bool superseded = superseded_.exchange(false);
  return !why.empty() || superseded ? Choose(before, why, now) : absl::OkStatus();
}

absl::StatusOr<catalog::Inventory> TimelineTracker::LoadStored(
    base::Duration timeout, std::set<catalog::Timeline>* ended) const {
  ASSIGN_OR_RETURN(auto stored, context_.backups.Read({.stores_alone = true, .timeout = timeout}));
  if (ended != nullptr) {
    if (const absl::Status recorded = RecordEndedInbox(stored); !recorded.ok()) {
      LOG_WARN("cannot record that a recovery has ended a timeline",
               {"cluster", context_.cluster.name}, {"error", recorded});
    }
    ASSIGN_OR_RETURN(*ended, ReadEnded(stored));
  }
  return std::move(stored.catalog().inventory);
}

absl::Status TimelineTracker::Choose(const std::optional<StateFile>& remembered,
                                     const std::string& diverged,
                                     const std::optional<capture::HistoryMark>& seen) {
  // A dead cluster costs no reading of the stores. They do tell which of two clusters is meant.
  const absl::StatusOr<capture::HistoryMark> called =
      seen.has_value() ? *seen
                       : CallCluster({.accepted = remembered.has_value() ? remembered->mark
                                                                         : capture::HistoryMark()});
  if (!absl::IsFailedPrecondition(called.status())) RETURN_IF_ERROR(called.status());
  // A restored cluster's mark may name a timeline that only the stores know.
  const bool needs_stores = !remembered.has_value() ||
                            (called.ok() && called->cluster_id != remembered->timeline.cluster_id);
  std::set<catalog::Timeline> ended;
  auto stored = LoadStored(needs_stores ? ledger::LoadOptions().timeout : kStoresPatience, &ended);
  if (!stored.ok()) {
    if (!remembered.has_value()) return stored.status();
    LOG_WARN("cannot read the stores; choosing the timeline from the state directory alone",
             {"cluster", context_.cluster.name}, {"error", stored.status()});
    stored = catalog::Inventory();
  }
  capture::ExpectedHistory marks = ExpectedMarks(*stored, remembered);
  if (remembered.has_value() && HasReturned(*stored, ended, remembered->timeline, marks.followed))
    marks.accepted = marks.followed;
  const bool is_first = !remembered.has_value() && catalog::TimelinesOf(*stored).empty();
  ASSIGN_OR_RETURN(const capture::HistoryMark now, is_first ? CallFirstTime() : CallCluster(marks));
  if (!diverged.empty() && seen.has_value() && !capture::HaveSameMembers(*seen, now)) {
    return absl::AbortedError("other members responded while the timeline was chosen");
  }
  const bool continues =
      current() != nullptr && diverged.empty() && !ended.contains(current()->id());
  if (continues && now.quorum && context_.cluster.policy.archive())
    FindForeignTimelines(*stored, now);
  ASSIGN_OR_RETURN(
      const TimelineChoice choice,
      ChooseTimeline(*stored,
                     {.remembered = remembered,
                      .now = now,
                      .diverged = diverged,
                      .at = context_.env.clock.Wall(),
                      .ended = ended,
                      .foreign = continues ? foreign_ : std::set<catalog::Timeline>()},
                     [this](const catalog::Timeline& one) { return writers_.HasSpool(one); }));

  // A running keeper whose own history continues may join a timeline, but starts none: two keepers
  // of different clusters under one name would take turns at that for ever.
  if (continues && choice.follows.has_value() &&
      !IsOfCopyThatIsGone(*stored, *choice.follows, current()->id(), context_.env.clock.Wall())) {
    return absl::OkStatus();
  }
  if (choice.follows.has_value()) {
    LOG_WARN("the cluster's history has diverged from the backups: a new timeline begins",
             {"cluster", context_.cluster.name}, {"why", choice.why},
             {"timeline", choice.state.timeline.Name()});
  }
  if (!continues || !choice.why.empty()) RETURN_IF_ERROR(Enter(choice));
  returned_ = HasReturned(*stored, ended, current()->id(), now);
  Observe(*stored);
  if (!choice.outlives.empty()) superseded_ = false;
  current()->Outlive(choice.outlives, /*recorded=*/false);
  cluster_->Expect(expected());
  return absl::OkStatus();
}

// A copy of the cluster, such as an old image of its VM, begins a timeline with the same ids. By
// revisions and raft indexes, the real cluster seems to have grown from it.
void TimelineTracker::FindForeignTimelines(const catalog::Inventory& stored,
                                           const capture::HistoryMark& now) {
  const std::vector<catalog::Timeline> all = catalog::TimelinesOf(stored);
  for (auto later = std::ranges::find(all, current()->id()); later != all.end(); ++later) {
    if (*later == current()->id() || later->cluster_id != now.cluster_id ||
        foreign_.contains(*later))
      continue;
    const std::vector<catalog::Object> states = NewestStates(stored, *later);
    if (states.empty()) continue;
    const catalog::Object& newest = states.back();
    const auto source = capture::ChooseArchiveSource(cluster_->SurveyQuorum(kMemberTimeout));
    const auto client =
        source.ok() ? cluster_->ClientOf(source->endpoint, kMemberTimeout) : source.status();
    const auto found =
        client.ok() ? capture::ReadState(**client, newest.last_revision) : client.status();
    // Out of range, it is either ahead of the cluster, or nobody has kept it up since a compaction.
    if (found.ok() ? *found != newest.state : absl::IsOutOfRange(found.status()))
      foreign_.insert(*later);
  }
}

absl::Status TimelineTracker::Enter(const TimelineChoice& choice) {
  const StateFile& state = choice.state;
  foreign_.clear();
  ASSIGN_OR_RETURN(std::shared_ptr<TimelineWriter> writer, writers_.Of(state.timeline));
  if (state.last_full.has_value()) writer->depot->SetNewestSnapshot(state.last_full->name);
  if (writer->log->last_seq() == 0) {
    RETURN_IF_ERROR(writer->log->Append({repository::OpeningOf(
        context_.cluster, state.timeline, context_.keys.signing,
        choice.why.empty() ? "the state file's timeline had no log" : choice.why, choice.follows,
        {.revision = state.mark.revision, .raft_index = state.mark.raft_index})}));
  }

  auto entered = std::make_shared<ActiveTimeline>(context_.env.clock, context_.cluster,
                                                  std::move(writer), state);
  if (!choice.why.empty()) entered->RequestSnapshot(choice.why);
  {
    const base::MutexLock lock(mutex_);
    current_ = std::move(entered);
  }
  Save();
  return absl::OkStatus();
}

void TimelineTracker::Observe(const catalog::Inventory& stored) {
  const std::shared_ptr<ActiveTimeline> timeline = current();
  if (timeline != nullptr && timeline->OnStoredAlarm(stored)) Save();
  const auto state = timeline != nullptr ? std::optional(timeline->state()) : std::nullopt;
  std::optional<capture::HistoryMark> real;
  if (const std::optional<catalog::Timeline> id = ExpectedTimeline(stored, state);
      id.has_value() && !returned_ && (timeline == nullptr || id != timeline->id())) {
    real = KnownMark(stored, state, *id);
  }
  {
    const base::MutexLock lock(mutex_);
    expected_ = std::move(real);
  }
  was_backed_up_ =
      std::ranges::count(stored.objects, catalog::Kind::kFull, &catalog::Object::kind) > 0;
  writers_.OnStored(stored);
  if (timeline == nullptr) return;
  timeline->Outlive(catalog::OutlivedBy(stored, timeline->id()), /*recorded=*/true);
  timeline->OnStoredMarks(MarksOfSnapshots(stored, timeline->id()));
  if (const catalog::Object* newest = catalog::NewestSnapshot(stored, timeline->id())) {
    timeline->OnStoredSnapshot(*newest);
  }
  timeline->OnStoredStates(NewestStates(stored, timeline->id()));
  ObserveHistories(stored, *timeline);
  for (const catalog::Object& object : stored.objects) {
    if (catalog::IsDistrusted(object)) timeline->OnDistrusted(object);
  }
  const std::vector<catalog::Timeline> all = catalog::TimelinesOf(stored);
  superseded_ = std::find(all.begin(), all.end(), timeline->id()) != all.end() &&
                all.back() != timeline->id();
}

void TimelineTracker::ObserveHistories(const catalog::Inventory& stored, ActiveTimeline& timeline) {
  const catalog::Histories histories(stored, timeline.id());
  std::set<int64_t> ends;
  for (const catalog::Recording& one : histories.recordings()) ends.insert(one.last);
  timeline.OnStoredEnds(std::move(ends));

  const base::MutexLock lock(mutex_);
  const auto before = std::exchange(doubts_, {});
  for (const auto* meetings : {&histories.forks(), &histories.open()}) {
    for (const catalog::Meeting& meeting : *meetings) {
      if (histories.DisputeOf(meeting) != nullptr) continue;
      std::pair names(meeting.ended->back().name, meeting.other->ObjectOf(meeting.revision()).name);
      const auto known = before.find(names);
      const Doubt fresh = meetings == &histories.forks() ? Doubt::kLasting : Doubt::kNew;
      doubts_[std::move(names)] =
          known == before.end() ? fresh : std::max(known->second, Doubt::kLasting);
    }
  }
}

void TimelineTracker::EndIfForked(Doubts which) {
  bool due = false;
  {
    const base::MutexLock lock(mutex_);
    for (auto& [names, doubt] : doubts_) {
      if (doubt == Doubt::kRead || (doubt == Doubt::kNew && which == Doubts::kLasting)) continue;
      doubt = Doubt::kRead;
      due = true;
    }
  }
  if (!due) return;
  const auto stored = context_.backups.Read({.stores_alone = true,
                                             .timeout = kStoresPatience,
                                             .cancelled = &context_.scheduler.stopping()});
  const absl::Status status = stored.ok() ? EndIfForked(*stored).status() : stored.status();
  if (status.ok()) return;
  LOG_WARN("cannot make sure that the timeline has one history", {"cluster", context_.cluster.name},
           {"error", status});
  const base::MutexLock lock(mutex_);
  doubts_.clear();  // the next readings raise them again
}

absl::StatusOr<std::string> TimelineTracker::EndIfForked(const repository::Repository& stored) {
  const std::shared_ptr<ActiveTimeline> timeline = current();
  // Another keeper has ended it already, and this one is about to follow.
  const std::vector<catalog::Timeline> all = catalog::TimelinesOf(stored.inventory());
  if (all.empty() || all.back() != timeline->id()) return "";
  std::string why = restore::WhyForked(stored, timeline->id());
  if (!why.empty()) RETURN_IF_ERROR(base::Annotate(OnDiverged(*timeline, why), why));
  return why;
}

absl::StatusOr<catalog::Inventory> TimelineTracker::ObserveStores() {
  ASSIGN_OR_RETURN(catalog::Inventory stored, LoadStored(kStoresPatience));
  Observe(stored);
  return stored;
}

RetentionRun TimelineTracker::retention() const {
  const base::MutexLock lock(mutex_);
  return retention_;
}

void TimelineTracker::SetRetention(const RetentionRun& run) {
  const base::MutexLock lock(mutex_);
  retention_ = run;
}

maintenance::ClockState TimelineTracker::clock() const {
  const base::MutexLock lock(mutex_);
  return clock_;
}

void TimelineTracker::SetClock(const maintenance::ClockState& state) {
  const base::MutexLock lock(mutex_);
  clock_ = state;
}

void TimelineTracker::Save() {
  const base::MutexLock lock(save_mutex_);
  StateFile state = current()->state();
  state.retention = retention();
  state.clock = clock();
  const absl::Status saved = SaveState(
      context_.env.files, StatePath(context_.config.state_dir, context_.cluster.name), state);
  if (!saved.ok()) {
    LOG_WARN("cannot save the state file", {"cluster", context_.cluster.name}, {"error", saved});
  }
}

}  // namespace agent
