#include "agent/active_timeline.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <variant>
#include <vector>

#include "agent/open_alarm.h"
#include "capture/cluster.h"
#include "catalog/breaks.h"
#include "catalog/schedule.h"

namespace agent {
namespace {

// In StoredCoverage: what an earlier process left in the spool.
constexpr std::string_view kBacklog = "";
// So much longer than a segment's interval, a pause in the writes is a quiet time.
constexpr base::Duration kQuietAfter = std::chrono::seconds(5);
constexpr size_t kArchiveStatesMax = 2'000'000;
// Only a cluster that is never compacted has that many earlier ends in each snapshot.
constexpr size_t kPassedMax = 256;
// A member that flaps leaves each run unproven. This is still before Kubernetes compacts them.
constexpr base::Duration kCompleteEvery = std::chrono::minutes(2);

// When the cluster had nothing later than the snapshot; 0: unknown, since a survivor may lag.
catalog::Time NewestAt(const catalog::Object& snapshot) {
  return catalog::TakenWithoutQuorum(snapshot) ? catalog::Time(0) : snapshot.last_seen.from;
}

}  // namespace

SnapshotMarks MarksOfSnapshots(const catalog::Inventory& stored,
                               const catalog::Timeline& timeline) {
  SnapshotMarks marks;
  for (const catalog::Object& o : stored.objects) {
    if (o.kind != catalog::Kind::kFull || o.timeline != timeline) continue;
    if (!o.suspect.empty() || stored.decided.contains(o.FirstName())) {
      marks[o.FirstName()] = o.suspect;
    }
  }
  return marks;
}

void FollowSuspect(const std::string& why, catalog::Object* snapshot) {
  if (why.empty() || !snapshot->suspect.empty()) return;
  const std::string_view lead =
      why.starts_with(catalog::kFollowsSuspect) ? "" : catalog::kFollowsSuspect;
  snapshot->SetSuspect(catalog::cause::Follows{}, std::string(lead) + why);
}

ActiveTimeline::ActiveTimeline(const base::Clock& clock, const config::Cluster& cluster,
                               std::shared_ptr<TimelineWriter> writer, StateFile state)
    : clock_(clock),
      policy_(cluster.policy),
      id_(state.timeline),
      writer_(std::move(writer)),
      entered_at_(clock.Monotonic()),
      state_(std::move(state)),
      triggers_(cluster.suspect_share),
      last_revision_at_(entered_at_) {
  const base::MutexLock lock(mutex_);
  coverage_.Submitted(std::string(kBacklog));
  CoverLocked(state_.watched_at, coverage_);
  if (state_.last_full.has_value()) CoverLocked(NewestAt(*state_.last_full), coverage_);
}

StateFile ActiveTimeline::state() const {
  const base::MutexLock lock(mutex_);
  return state_;
}

void ActiveTimeline::Report(AgentState* out) {
  out->timeline = id_;
  out->fatal = writer_->depot->Diverged();
  out->stores = writer_->depot->states();
  out->spool_bytes = writer_->depot->spool_bytes();

  const base::MutexLock lock(mutex_);
  out->archived_revision = state_.archive.revision;
  SettleCoverageLocked();
  if (!state_.last_full.has_value()) return;
  if (const auto covered = std::max(coverage_.covered(), snapshot_coverage_.covered()))
    out->uncovered_for = clock_.Monotonic() - *covered;
  const catalog::Object& snapshot = *state_.last_full;
  out->last_full_name = snapshot.name;
  out->last_full_at = snapshot.last_seen.to;
  out->last_full_revision = snapshot.last_revision;
  if (!catalog::IsDistrusted(snapshot)) out->suspect = snapshot.suspect;
  if (snapshot.Proven()) {
    out->newest_proven_revision = snapshot.last_revision;
    out->newest_proven_at = snapshot.last_seen.to;
  }
}

void ActiveTimeline::OnMark(const capture::HistoryMark& now) {
  const base::MutexLock lock(mutex_);
  // A recovery takes the members from the newest snapshot, and so does a keeper on a new machine.
  if (now.quorum && !state_.mark.members.empty() && !capture::HaveSameMembers(state_.mark, now)) {
    triggers_.Want("the members changed");
  }
  // An older etcd does not open the snapshot from before a downgrade.
  if (now.quorum && state_.last_full.has_value() && !now.storage_versions.empty() &&
      std::exchange(storage_versions_, now.storage_versions) != now.storage_versions &&
      now.storage_versions != std::set{*state_.last_full->storage_version}) {
    triggers_.Want("the storage version changed");
  }
  capture::Advance(now, &state_.mark);
}

void ActiveTimeline::Outlive(const std::set<std::string>& timelines, bool recorded) {
  const base::MutexLock lock(mutex_);
  const size_t before = outlived_.size();
  outlived_.insert(timelines.begin(), timelines.end());
  if (!recorded && outlived_.size() > before) triggers_.Want("another cluster began a timeline");
}

std::set<std::string> ActiveTimeline::outlived() const {
  const base::MutexLock lock(mutex_);
  return outlived_;
}

void ActiveTimeline::OnStoredSnapshot(const catalog::Object& snapshot) {
  const base::MutexLock lock(mutex_);
  newest_stored_ = snapshot;
  state_.mark.raft_index = std::max(state_.mark.raft_index, snapshot.raft_index);
}

void ActiveTimeline::OnStoredStates(std::vector<catalog::Object> newest) {
  const base::MutexLock lock(mutex_);
  stored_states_ = std::move(newest);
  if (!state_.last_full.has_value() || state_.alarm.has_value()) return;
  for (const catalog::Object& other : stored_states_) {
    const events::StateDigest own = archive_states_.At(other.last_revision);
    if (other.last_revision > state_.last_full->last_revision && own != 0 && own != other.state) {
      triggers_.Want("another keeper has other data");
    }
  }
}

void ActiveTimeline::OnStoredEnds(std::set<int64_t> revisions) {
  const base::MutexLock lock(mutex_);
  stored_ends_ = std::move(revisions);
}

void ActiveTimeline::OnStoredMarks(SnapshotMarks marks) {
  const base::MutexLock lock(mutex_);
  stored_marks_ = std::move(marks);
}

SnapshotMarks ActiveTimeline::stored_marks() const {
  const base::MutexLock lock(mutex_);
  return stored_marks_;
}

bool ActiveTimeline::OnStoredAlarm(const catalog::Inventory& stored) {
  const auto name = [](const std::optional<OpenAlarm>& alarm) {
    return alarm.has_value() ? alarm->snapshot : "";
  };
  // The inventory may be large, so it is searched without the lock.
  const std::optional<OpenAlarm> before = state().alarm;
  std::optional<OpenAlarm> after = AlarmAfterReading(stored, id_, before);
  const base::MutexLock lock(mutex_);
  if (name(after) == name(before) || name(state_.alarm) != name(before)) return false;
  SetAlarmLocked(std::move(after));
  return true;
}

void ActiveTimeline::SetAlarmLocked(std::optional<OpenAlarm> alarm) {
  state_.alarm = std::move(alarm);
  if (!state_.alarm.has_value() && !state_.history_break.has_value()) state_.left.reset();
}

void ActiveTimeline::OnDistrusted(const catalog::Object& snapshot) {
  const base::MutexLock lock(mutex_);
  if (state_.last_full.has_value() && state_.last_full->name == snapshot.FirstName()) {
    state_.last_full->SetSuspect(snapshot.cause, snapshot.suspect);
  }
}

capture::ArchivePosition ActiveTimeline::ResumeArchive() {
  const base::MutexLock lock(mutex_);
  // A snapshot holds those revisions too, and shows whether the cluster still has that history.
  if (std::exchange(state_.archive.unproven, false))
    state_.incomplete_until = std::max(state_.incomplete_until, state_.archive.revision);
  if (state_.archive.revision != 0) return state_.archive;
  // After the last snapshot, where there is one: else what came since would be in neither.
  const std::optional<catalog::Object>& last = state_.last_full;
  if (last.has_value() && last->timeline == id_) {
    state_.archive.revision = last->last_revision;
    state_.archive.at = NewestAt(*last);
  } else if (!stored_states_.empty()) {
    // Only there can it see whether the cluster still has the timeline's history.
    state_.archive.revision = stored_states_.back().last_revision;
  } else {
    state_.archive.revision = state_.mark.revision;
    state_.archive.at = state_.mark.quorum ? clock_.Wall() : catalog::Time(0);
  }
  return state_.archive;
}

std::vector<capture::KnownState> ActiveTimeline::ExpectedStates() const {
  const base::MutexLock lock(mutex_);
  const capture::ArchivePosition& position = state_.archive;
  std::vector<capture::KnownState> expected;
  if (position.state != 0)
    expected.push_back({position.revision, position.state, position.member_id});
  const int64_t from = position.revision;
  const auto add = [&](const catalog::Object& o) {
    if (o.state == 0 || o.last_revision < from) return;
    if (catalog::IsDisputed(o) || catalog::IsDistrusted(o)) return;
    expected.push_back({o.last_revision, o.state, o.member_id});
  };
  if (state_.last_full.has_value()) add(*state_.last_full);
  for (const catalog::Object& stored : stored_states_) add(stored);
  return expected;
}

void ActiveTimeline::AddArchiveStateLocked(int64_t revision, events::StateDigest state,
                                           uint64_t member_id) {
  if (std::exchange(archive_member_, member_id) != member_id) archive_states_ = {};
  if (archive_states_.digests.size() >= kArchiveStatesMax) {
    archive_states_.ForgetBefore(revision - static_cast<int64_t>(kArchiveStatesMax / 2));
  }
  archive_states_.Append(revision, state);
}

void ActiveTimeline::OnKeysRead(const capture::States& states,
                                const capture::ArchivePosition& position) {
  const base::MutexLock lock(mutex_);
  for (int64_t revision = states.first; revision <= states.last(); ++revision) {
    AddArchiveStateLocked(revision, states.At(revision), position.member_id);
  }
  state_.archive = position;
  if (std::exchange(state_.archive.unproven, false))
    state_.incomplete_until = std::max(state_.incomplete_until, states.last());
}

void ActiveTimeline::OnIncomplete(int64_t revision) {
  const base::MutexLock lock(mutex_);
  state_.incomplete_until = std::max(state_.incomplete_until, revision);
}

void ActiveTimeline::DoubtMember(uint64_t member_id) {
  const base::MutexLock lock(mutex_);
  state_.doubted_members.insert(member_id);
}

int64_t ActiveTimeline::newest_digested() const {
  const base::MutexLock lock(mutex_);
  return archive_states_.last();
}

void ActiveTimeline::OnWitness() {
  const base::MutexLock lock(mutex_);
  head_wanted_ = true;
}

// The cluster may have crashed, and then somebody asks for its last seconds.
void ActiveTimeline::OnRunEnded() {
  const base::MutexLock lock(mutex_);
  if (std::exchange(last_run_watched_, watched_.at) != watched_.at) head_wanted_ = true;
}

void ActiveTimeline::OnRevision(const capture::WholeRevision& revision, uint64_t member_id) {
  const int64_t number = revision.view.revision;
  const base::Duration now = clock_.Monotonic();
  const base::MutexLock lock(mutex_);
  if (revision.view.state != 0) AddArchiveStateLocked(number, revision.view.state, member_id);
  state_.mark.revision = std::max(state_.mark.revision, number);
  if (state_.last_full.has_value()) {
    triggers_.OnRevision(*state_.last_full, number, revision.keys_added);
  }
  if (now - std::exchange(last_revision_at_, now) > policy_.segment_every + kQuietAfter) {
    head_wanted_ = true;
  }
}

bool ActiveTimeline::TakeHeadWanted() {
  const base::MutexLock lock(mutex_);
  return std::exchange(head_wanted_, false);
}

void ActiveTimeline::OnSubmitted(std::string name) {
  const base::MutexLock lock(mutex_);
  SettleCoverageLocked();
  coverage_.Submitted(std::move(name));
}

bool ActiveTimeline::OnWatched(const capture::ArchivePosition& position, catalog::Time at) {
  const base::MutexLock lock(mutex_);
  watched_.revision = position.revision;
  watched_.at = at;
  TellWatchedLocked();
  state_.watched_at = at;
  if (position.revision == state_.archive.revision) return false;
  state_.archive = position;
  return true;
}

void ActiveTimeline::TellWatchedLocked() {
  if (watched_.revision == 0) return;
  writer_->depot->SetWatched(watched_);
  if (std::exchange(rights_await_head_, false)) head_wanted_ = true;
}

void ActiveTimeline::OnCovered(catalog::Time at) {
  const base::MutexLock lock(mutex_);
  CoverLocked(at, coverage_);
}

std::optional<catalog::Hole> ActiveTimeline::SkipArchiveTo(int64_t revision,
                                                           const catalog::Object& snapshot) {
  const base::MutexLock lock(mutex_);
  catalog::Hole gap{
      .timeline = id_,
      .first_revision = state_.archive.revision + 1,
      .last_revision = snapshot.compact_revision - 1,
      .from = std::max(state_.watched_at, state_.archive.at),
      .to = clock_.Wall(),
      .why = fmt::format("compacted at {} before it was archived", snapshot.compact_revision)};
  state_.archive.revision = std::max(state_.archive.revision, revision);
  state_.archive.state = 0;
  coverage_.Submitted(snapshot.name);
  // What the snapshot has after `revision` may have come at any time since the gap began.
  state_.archive.at =
      revision < snapshot.last_revision ? gap.from : std::max(gap.from, NewestAt(snapshot));
  if (gap.last_revision < gap.first_revision) return std::nullopt;
  return gap;
}

void ActiveTimeline::RequestSnapshot(std::string why) {
  const base::MutexLock lock(mutex_);
  triggers_.Want(std::move(why));
}

void ActiveTimeline::OnRights(uint64_t rights) {
  const base::MutexLock lock(mutex_);
  rights_seen_at_ = clock_.Monotonic();
  rights_watched_[rights] = clock_.Wall();
  if (const std::optional<catalog::Object>& last = state_.last_full; last && rights != rights_) {
    // The number only counts changes, so after a revert it may stand for others.
    const bool unwatched = rights_ == 0 && rights > capture::RightsOf(0, false) &&
                           NewestAt(*last) < clock_.Wall() - (rights_seen_at_ - entered_at_);
    if (rights != last->rights) {
      triggers_.Want("users or roles changed");
    } else if (unwatched) {
      triggers_.Want("users or roles may have changed while the keeper was down");
    }
    rights_ = rights;
  }
  if (std::exchange(watched_.rights, rights) != rights) {
    watched_.rights_since = clock_.Wall();
    rights_await_head_ = state_.last_full.has_value() && rights != state_.last_full->rights;
  }
  TellWatchedLocked();
}

std::optional<catalog::Time> ActiveTimeline::LastSawRights(uint64_t rights) const {
  const base::MutexLock lock(mutex_);
  const auto seen = rights_watched_.find(rights);
  return seen == rights_watched_.end() ? std::nullopt : std::optional(seen->second);
}

base::Duration ActiveTimeline::rights_seen_at() const {
  const base::MutexLock lock(mutex_);
  return rights_seen_at_;
}

ActiveTimeline::SnapshotNeed ActiveTimeline::NeedForSnapshot() const {
  if (writer_->depot->SnapshotWanted()) return SnapshotNeed::kRequired;
  const catalog::Time now = clock_.Wall();
  const base::MutexLock lock(mutex_);
  if (!triggers_.why().empty() || !state_.last_full.has_value()) return SnapshotNeed::kRequired;
  const catalog::Object& last = *state_.last_full;
  // What only a survivor has is saved at once, and its snapshot replaced when the quorum is back.
  const bool for_quorum =
      state_.mark.quorum
          ? catalog::TakenWithoutQuorum(last)
          : state_.mark.revision > std::max(last.last_revision, state_.archive.revision);
  if (for_quorum || catalog::IsDistrusted(last)) return SnapshotNeed::kRequired;
  if (state_.incomplete_until > last.last_revision && clock_.Monotonic() >= completes_from_)
    return SnapshotNeed::kRequired;
  const bool due = catalog::NextDue(now, last.first_seen.from, policy_.full_every) <= now;
  return due ? SnapshotNeed::kScheduled : SnapshotNeed::kNone;
}

bool ActiveTimeline::MaySkipSnapshot() const {
  const base::MutexLock lock(mutex_);
  const auto sound = [](const std::optional<catalog::Object>& snapshot) {
    return snapshot.has_value() && snapshot->suspect.empty() && snapshot->damaged.empty();
  };
  return state_.mark.quorum && !state_.alarm.has_value() && !state_.history_break.has_value() &&
         state_.archive.revision != 0 && sound(state_.last_full) && sound(newest_stored_);
}

void ActiveTimeline::AdoptSnapshot(const catalog::Object& snapshot) {
  const base::MutexLock lock(mutex_);
  const std::optional<catalog::Object>& last = state_.last_full;
  // One that is ahead of this keeper's archive may be of a history that it has not seen.
  if (!last.has_value() || snapshot.last_revision < last->last_revision ||
      snapshot.first_seen.from <= last->first_seen.from ||
      snapshot.last_revision > state_.mark.revision) {
    return;
  }
  state_.last_full = snapshot;
  triggers_.ForgetKeys();
  archive_states_.ForgetBefore(snapshot.compact_revision);
  writer_->depot->AdoptSnapshot(snapshot.name);
}

bool ActiveTimeline::has_quorum() const {
  const base::MutexLock lock(mutex_);
  return state_.mark.quorum;
}

std::optional<catalog::Object> ActiveTimeline::BeginSnapshot() {
  const base::MutexLock lock(mutex_);
  triggers_.Begin();
  const std::optional<catalog::Object>& own = state_.last_full;
  if (!own.has_value()) return newest_stored_;
  const bool stored_is_later = newest_stored_.has_value() &&
                               newest_stored_->last_revision > own->last_revision &&
                               newest_stored_->last_seen.to > own->last_seen.to;
  return stored_is_later ? newest_stored_ : own;
}

std::string ActiveTimeline::UnstoredSuspicion() const {
  const std::optional<catalog::Object> last = state().last_full;
  if (!last.has_value() || last->suspect.empty() || catalog::IsDistrusted(*last) ||
      writer_->depot->WaitStored(last->name, 1, base::Duration(0)).ok()) {
    return "";
  }
  return last->suspect;
}

void ActiveTimeline::EndSnapshot(bool taken) {
  const base::MutexLock lock(mutex_);
  triggers_.End(taken);
}

std::vector<Delivery> ActiveTimeline::Deliveries(
    const std::optional<catalog::Object>& previous) const {
  const base::MutexLock lock(mutex_);
  std::vector<Delivery> deliveries = {
      {std::string(kArchiveName), archive_member_, archive_states_}};
  if (!previous.has_value()) return deliveries;
  const std::optional<catalog::Object>& own = state_.last_full;
  // Earlier ones were compared with an earlier snapshot, and a person may have settled that.
  for (const catalog::Object& stored : stored_states_) {
    if (stored.last_revision > own.value_or(*previous).last_revision)
      deliveries.push_back(DeliveryOf(stored));
  }
  deliveries.push_back(DeliveryOf(*previous));
  if (own.has_value() && own->name != previous->name) deliveries.push_back(DeliveryOf(*own));
  return deliveries;
}

std::vector<catalog::State> ActiveTimeline::Passed(const capture::States& states) const {
  const base::MutexLock lock(mutex_);
  std::set<int64_t> ends = stored_ends_;
  ends.insert(state_.archive.revision);
  if (state_.last_full.has_value()) ends.insert(state_.last_full->last_revision);
  std::vector<catalog::State> passed;
  for (auto end = ends.rbegin(); end != ends.rend() && passed.size() < kPassedMax; ++end) {
    if (*end < states.last() && states.At(*end) != 0) passed.push_back({*end, states.At(*end)});
  }
  std::ranges::reverse(passed);
  return passed;
}

void ActiveTimeline::OnSnapshot(const catalog::Object& snapshot) {
  const base::MutexLock lock(mutex_);
  if (state_.last_full.has_value()) {
    stored_ends_.insert(state_.last_full->last_revision);
    if (state_.incomplete_until > state_.last_full->last_revision)
      completes_from_ = clock_.Monotonic() + kCompleteEvery;
  }
  if (snapshot.Proven()) state_.doubted_members.clear();
  const catalog::SuspicionCause cause = snapshot.Cause();
  if (const auto* dispute = std::get_if<catalog::cause::Dispute>(&cause)) {
    state_.doubted_members.insert(
        {snapshot.member_id, dispute->with_archive ? archive_member_ : dispute->with_member});
  }
  const bool only_scheduled =
      state_.last_full.has_value() && state_.archive.revision != 0 && !triggers_.was_requested();
  state_.last_full = snapshot;
  archive_states_.ForgetBefore(snapshot.compact_revision);
  state_.history_break.reset();
  const std::optional<OpenAlarm> raised = AlarmOf(snapshot);
  SetAlarmLocked(raised.has_value() ? raised : state_.alarm);
  state_.mark.revision = std::max(state_.mark.revision, snapshot.last_revision);
  // Otherwise only the leader tells it, which may not be among the endpoints.
  state_.mark.raft_index = std::max(state_.mark.raft_index, snapshot.raft_index);
  SettleCoverageLocked();
  StoredCoverage& coverage = only_scheduled ? snapshot_coverage_ : coverage_;
  coverage.Submitted(snapshot.name);
  CoverLocked(NewestAt(snapshot), coverage);
}

void ActiveTimeline::CoverLocked(catalog::Time at, StoredCoverage& coverage) {
  // The archive restores nothing before there is a snapshot below it.
  if (at == catalog::Time(0) || !state_.last_full.has_value()) return;
  // What is ahead of a clock that was set back was just now, as far as anybody can tell.
  const base::Instant now = base::Now(clock_);
  coverage.Captured(now.steady - std::max(base::Duration(0), now.wall - at));
}

void ActiveTimeline::SettleCoverageLocked() {
  depot::Depot& spool = *writer_->depot;
  const base::Duration since_entered = clock_.Monotonic() - entered_at_;
  const std::vector<depot::StoreState> stores = spool.states();
  const auto any_is_up = [&] {
    return std::ranges::any_of(spool.states(), &depot::StoreState::up);
  };
  if (!any_is_up()) return;
  const auto stored = [&](const std::string& name) {
    if (name != kBacklog) return !spool.AwaitsFirstCopy(name) && any_is_up();
    return std::any_of(stores.begin(), stores.end(), [&](const depot::StoreState& store) {
      return store.objects_waiting == 0 || store.behind < since_entered;
    });
  };
  coverage_.Settle(stored);
  snapshot_coverage_.Settle(stored);
}

}  // namespace agent
