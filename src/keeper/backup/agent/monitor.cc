#include "agent/monitor.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <utility>

#include "agent/daemon_files.h"
#include "agent/evidence.h"
#include "base/log.h"
#include "base/status.h"
#include "catalog/coverage.h"
#include "ledger/load.h"

namespace agent {
namespace {

constexpr base::Duration kAskClusterEvery = std::chrono::seconds(5);
constexpr base::Duration kSaveTestedEvery = std::chrono::minutes(1);
// A store's listing may lag behind its uploads.
constexpr base::Duration kListedWithin = std::chrono::seconds(15);
// No deadline ends a system call on a disk that hangs. A reading of the stores is overdue after
// this, and so many times what the last one took.
constexpr base::Duration kReadingAllowance = std::chrono::seconds(30);
constexpr int kReadingAllowanceFactor = 4;
constexpr int kSettledPauseFactor = 200;
constexpr base::Duration kSettledPauseMax = std::chrono::minutes(15);

std::vector<std::string> ProblemsOf(const config::Policy& policy, const AgentState& state) {
  std::vector<std::string> problems;
  if (!state.error.empty()) problems.push_back("the daemon reports: " + state.error);
  for (const depot::StoreState& store : state.stores) {
    if (!store.up) {
      problems.push_back(fmt::format("store {} cannot be written: {}", store.name, store.error));
    } else if (store.segments_behind + policy.segment_every > RpoLimit(policy) ||
               store.behind > std::max(RpoLimit(policy), 2 * policy.full_every)) {
      problems.push_back(fmt::format(
          "store {} is too slow for the policy (see its link and its `bandwidth`)", store.name));
    }
  }
  return problems;
}

// Whether the stores were last read after the daemon's last snapshot had reached them.
bool HasSeenLastSnapshot(const absl::StatusOr<StoreSummary>& stores, const AgentState& state) {
  return stores.ok() && stores->timeline == state.timeline && stores->newest_snapshot.has_value() &&
         stores->newest_snapshot->last_revision >= state.last_full_revision;
}

// A distant store always has a segment on its way.
bool IsCurrent(const depot::StoreState& store) {
  return store.up && store.objects_waiting == store.segments_waiting;
}

// Up to where some store has all of this keeper's segments. Later ones may arrive in any order.
int64_t UploadedRevision(const AgentState& state) {
  int64_t revision = 0;
  for (const depot::StoreState& store : state.stores) {
    revision = std::max(revision, store.segments_waiting == 0 ? state.archived_revision
                                                              : store.first_revision_waiting - 1);
  }
  return revision;
}

// Whether the stores cannot restore the newest revision that they were given.
bool LacksNewestData(const StoreSummary& stores, const AgentState& before) {
  return !stores.newest_snapshot.has_value() || !catalog::Usable(*stores.newest_snapshot) ||
         std::min(stores.delivered_revision, UploadedRevision(before)) > stores.restorable_revision;
}

// Nothing after a lost segment can be restored until there is a snapshot past it. One that was lost
// in the spool has no record: the stores merely end before `due_revision`.
void RequestSnapshotPastLoss(const ledger::Catalog& known, const StoreSummary& summary,
                             int64_t due_revision, ActiveTimeline& timeline) {
  const std::optional<catalog::Object> last = timeline.state().last_full;
  if (summary.timeline != timeline.id() || !last.has_value()) return;
  const int64_t covered = std::max(last->last_revision, summary.restorable_revision);
  const auto is_lost = [&](const catalog::Object& o) {
    return o.kind == catalog::Kind::kSegment && o.timeline == timeline.id() && !o.pruned &&
           o.stores.empty() && !o.damaged.empty() && o.last_revision > covered &&
           !known.undelivered.contains(o.name);
  };
  if (covered < due_revision || std::ranges::any_of(known.inventory.objects, is_lost)) {
    timeline.RequestSnapshot("a segment is lost");
  }
}

}  // namespace

base::Duration CostOfReading(base::Duration took, const config::Policy& policy,
                             const AgentState& state) {
  if (std::ranges::none_of(state.stores, &depot::StoreState::remote)) return took;
  return std::max(took, std::min(policy.full_every, kSettledPauseMax) / kSettledPauseFactor);
}

// Reading every log is dear in a large or remote store, so the pause follows what it took: half a
// percent of the time while all is well, five while a change is awaited. After an event the pauses
// begin short and double.
base::Duration PauseAfterReading(base::Duration took, bool settled, base::Duration since_event) {
  using std::chrono::minutes;
  using std::chrono::seconds;
  const base::Duration pause =
      std::min((settled ? kSettledPauseFactor : 20) * took, std::max(took, since_event));
  return settled ? std::clamp<base::Duration>(pause, seconds(10), kSettledPauseMax)
                 : std::clamp<base::Duration>(pause, seconds(2), minutes(5));
}

Monitor::Monitor(const Context& context, TimelineTracker& tracker, WorkSharing& sharing,
                 std::function<AgentState()> state)
    : context_(context), tracker_(tracker), sharing_(sharing), state_(std::move(state)) {
  evidence_.scheduled_drill =
      LoadDrillRecord(context.env, context.config.state_dir, context.cluster.name).last;
}

base::Duration Monitor::Step() {
  const base::Clock& clock = context_.env.clock;
  const AgentReport before = report();
  std::vector<std::string> problems = ProblemsOf(context_.cluster.policy, before.state);
  for (const catalog::Risk& risk : before.verdict.risks) {
    if (risk.kind == catalog::RiskKind::kHeartbeatFails) problems.push_back(risk.what);
  }
  problems.insert(problems.end(), stale_stores_.begin(), stale_stores_.end());
  {
    const base::MutexLock lock(mutex_);
    if (!setup_problem_.empty()) problems.push_back(setup_problem_);
  }
  PublishProblems(problems);
  NoteDelivered(before.state);
  NoteEvent(before);

  const base::Duration now = clock.Monotonic();
  const base::Duration cost = CostOfReading(read_took_, context_.cluster.policy, before.state);
  bool read =
      !read_at_.has_value() ||
      now - *read_at_ >= PauseAfterReading(cost, before.verdict.Protected(), *read_at_ - event_at_);
  {
    const base::MutexLock lock(mutex_);
    read = read || reading_began_ < reading_wanted_since_;
  }
  if (!read && now < call_at_) return kStepEvery;
  absl::StatusOr<StoreSummary> summary = stores();
  if (read) {
    {
      const base::MutexLock lock(mutex_);
      reading_due_ = now + kReadingAllowance + kReadingAllowanceFactor * read_took_;
    }
    summary = ReadStores();
    read_at_ = clock.Monotonic();
    read_took_ = clock.Monotonic() - now;
  }
  if (context_.scheduler.stopping()) return kStepEvery;
  Evidence evidence =
      GatherEvidence(context_.backups, std::move(summary), tracker_.expected(), &opened_);
  call_at_ = clock.Monotonic() + kAskClusterEvery;
  if (context_.env.backends == nullptr)
    stale_stores_ = stale_mounts_.Look(context_.config, context_.cluster, base::MountTable());
  // The others that it found in the state directory are this daemon's own, of a moment ago.
  evidence.daemon_problems = stale_stores_;

  const base::MutexLock lock(mutex_);
  evidence_ = std::move(evidence);
  if (!read) return kStepEvery;
  reading_due_.reset();
  reading_began_ = now;
  if (evidence_.stores.ok()) {
    stores_lost_data_ =
        before.state.uncovered_for.has_value() && LacksNewestData(*evidence_.stores, before.state);
  }
  return kStepEvery;
}

absl::StatusOr<StoreSummary> Monitor::ReadStores() {
  const std::shared_ptr<ActiveTimeline> timeline = tracker_.current();
  const int64_t due_revision = timeline != nullptr ? TakeDueRevision(timeline->id()) : 0;
  ASSIGN_OR_RETURN(
      const repository::Repository stored,
      context_.backups.Read({.mark_missing = true, .cancelled = &context_.scheduler.stopping()}));
  const ledger::Catalog& known = stored.catalog();
  tracker_.Observe(known.inventory);
  StoreSummary summary = SummarizeStores(stored, Asker::kDaemon);
  NoteTested(summary);
  if (timeline != nullptr) {
    sharing_.OnStoresRead(stored, *timeline);
    RequestSufficientSnapshot(summary, *timeline);
    RequestSnapshotPastLoss(known, summary, due_revision, *timeline);
  }
  return summary;
}

// After a change of recipients, or when another keeper's retention took the last snapshot of a
// store that only this keeper has. A new one is for this keeper's recipients and stores.
void Monitor::RequestSufficientSnapshot(const StoreSummary& summary, ActiveTimeline& timeline) {
  if (summary.sufficiency.Enough() || summary.timeline != timeline.id()) return;
  if (summary.copies_missing > 0 || !summary.unreadable.empty()) return;
  if (!timeline.state().last_full.has_value()) return;  // the first one is under way
  const base::Duration now = context_.env.clock.Monotonic();
  std::optional<base::Duration>& last = sufficient_snapshot_requested_at_;
  if (last.has_value() && now - *last < context_.cluster.policy.full_every) return;
  last = now;
  timeline.RequestSnapshot("one store and one identity are not enough for a restore");
}

// A snapshot that is not suspect, and needs no new key, changes no verdict that says protected.
void Monitor::NoteEvent(const AgentReport& now) {
  const AgentReport last = std::exchange(last_report_, now);
  const bool news_of_risk =
      last.verdict.Protected() || last.state.last_full_name != now.state.last_full_name;
  if (last.state.timeline != now.state.timeline ||
      last.state.encryptions != now.state.encryptions ||
      (!now.verdict.Protected() && news_of_risk)) {
    event_at_ = context_.env.clock.Monotonic();
  }
}

void Monitor::NoteTested(const StoreSummary& summary) {
  const base::Clock& clock = context_.env.clock;
  if (!summary.tested.at.has_value()) return;
  if (tested_saved_at_.has_value() && clock.Monotonic() - *tested_saved_at_ < kSaveTestedEvery)
    return;
  tested_saved_at_ = clock.Monotonic();
  const absl::Status saved =
      SaveLastTested(context_.env, context_.config.state_dir, context_.cluster.name, clock.Wall());
  if (!saved.ok()) {
    LOG_WARN("cannot note that the set-up is tested", {"cluster", context_.cluster.name},
             {"error", saved});
  }
}

void Monitor::NoteDelivered(const AgentState& state) {
  if (delivered_.has_value() || std::ranges::none_of(state.stores, IsCurrent)) return;
  AgentState current = state;
  std::erase_if(current.stores, std::not_fn(IsCurrent));
  delivered_ = {state.timeline, UploadedRevision(current), context_.env.clock.Monotonic()};
}

// A revision that the stores must show by now, or 0.
int64_t Monitor::TakeDueRevision(const catalog::Timeline& timeline) {
  if (!delivered_.has_value() || context_.env.clock.Monotonic() - delivered_->at < kListedWithin)
    return 0;
  const Delivered due = *std::exchange(delivered_, std::nullopt);
  return due.timeline == timeline ? due.revision : 0;
}

void Monitor::PublishProblems(const std::vector<std::string>& problems) {
  const base::Duration now = context_.env.clock.Monotonic();
  const bool changed = problems != published_;
  if (!changed && (problems.empty() || now - published_at_ < kProblemsEvery)) return;
  published_ = problems;
  published_at_ = now;
  const absl::Status saved =
      SaveProblems(context_.env, context_.config.state_dir, context_.cluster.name, problems);
  if (!saved.ok() && changed) {
    LOG_WARN("`status` cannot be told of the daemon's problems", {"cluster", context_.cluster.name},
             {"error", saved});
  }
}

AgentReport Monitor::report() {
  AgentReport out{.state = state_()};
  const AgentState& state = out.state;
  Evidence evidence;
  bool reading_overdue = false;
  {
    const base::MutexLock lock(mutex_);
    evidence = evidence_;
    if (own_drill_.has_value()) evidence.scheduled_drill = own_drill_;
    reading_overdue = reading_due_.has_value() && context_.env.clock.Monotonic() > *reading_due_;
    out.judged = reading_began_.has_value() || reading_overdue;
    evidence.heartbeat_problem = heartbeat_problem_;
    if (!setup_problem_.empty()) evidence.daemon_problems.push_back(setup_problem_);
    if (!stores_lost_data_) evidence.daemon_rpo = state.uncovered_for;
  }
  // The daemon itself knows only its last snapshot, and nothing of drills.
  if (evidence.stores.ok() && evidence.stores->newest_proven.has_value() &&
      out.state.newest_proven_at < evidence.stores->newest_proven->last_seen.to) {
    out.state.newest_proven_at = evidence.stores->newest_proven->last_seen.to;
    out.state.newest_proven_revision = evidence.stores->newest_proven->last_revision;
  }
  std::ranges::move(ProblemsOf(context_.cluster.policy, state),
                    std::back_inserter(evidence.daemon_problems));
  if (reading_overdue) {
    evidence.daemon_problems.emplace_back(
        "a store does not respond: check the stores' mounts and servers");
  }
  evidence.clock = state.clock;
  // Once the stores show the snapshot, they also say whether a person has accepted it.
  if (evidence.stores.ok() && evidence.stores->alarm.empty() && !state.suspect.empty() &&
      !HasSeenLastSnapshot(evidence.stores, state)) {
    evidence.stores->alarm = "the last snapshot is suspect: " + state.suspect;
  }
  out.verdict = Judge(context_.cluster, evidence, context_.env.clock.Wall());
  return out;
}

bool Monitor::SeesDamagedCopies() {
  const base::MutexLock lock(mutex_);
  return evidence_.stores.ok() && evidence_.stores->copies_damaged > 0;
}

absl::StatusOr<StoreSummary> Monitor::stores() {
  const base::MutexLock lock(mutex_);
  return evidence_.stores;
}

bool Monitor::HasReadSince(base::Duration time) {
  const base::MutexLock lock(mutex_);
  reading_wanted_since_ = std::max(time, reading_wanted_since_.value_or(time));
  return reading_began_ >= time;
}

void Monitor::RequestReading() {
  const base::MutexLock lock(mutex_);
  reading_wanted_since_ = context_.env.clock.Monotonic();
}

void Monitor::SetHeartbeatProblem(std::string problem) {
  const base::MutexLock lock(mutex_);
  heartbeat_problem_ = std::move(problem);
}

void Monitor::SetSetupProblem(std::string problem) {
  const base::MutexLock lock(mutex_);
  setup_problem_ = std::move(problem);
}

void Monitor::OnDrill(const DrillResult& result) {
  const base::MutexLock lock(mutex_);
  own_drill_ = result;
  reading_wanted_since_ = context_.env.clock.Monotonic();
}

}  // namespace agent
