#include "agent/archive_job.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "agent/row_file.h"
#include "base/log.h"
#include "base/status.h"
#include "capture/membership.h"
#include "catalog/coverage.h"
#include "catalog/windows.h"

namespace agent {
namespace {

// So often a watch may fail to send one and the same revision before a snapshot takes its place.
constexpr int kGapAttemptsMax = 3;
constexpr base::Duration kArchiveRetryAfter = std::chrono::seconds(1);

bool CanRestore(const catalog::Inventory& stored, const catalog::Hole& gap) {
  const catalog::Parts parts = catalog::PartsOf(stored, gap.timeline);
  return catalog::Covers(catalog::Restorable(parts.fulls, catalog::Archived(parts.segments)),
                         {.first = gap.first_revision, .last = gap.last_revision});
}

}  // namespace

ArchiveJob::ArchiveJob(const Context& context, TimelineTracker& tracker, SnapshotJob& snapshots,
                       const WorkSharing& sharing, RevisionObserver observer)
    : context_(context),
      tracker_(tracker),
      snapshots_(snapshots),
      sharing_(sharing),
      observer_(std::move(observer)),
      error_(context) {}

base::Duration ArchiveJob::Step() {
  if (archiver_ != nullptr && tracker_.current() != timeline_) Finish();
  if (archiver_ == nullptr) {
    if (const absl::Status started = StartWatch(); !started.ok()) return Retry(started);
  }

  const std::optional<capture::ArchiveEnd> end = archiver_->Step();
  if (!end.has_value()) {
    if (const absl::Status stalled = archiver_->stalled(); !stalled.ok()) {
      return Retry(base::Annotate(stalled, "a segment cannot be stored"));
    }
    const absl::Status unproven = archiver_->unproven();
    error_.Set(
        unproven.ok()
            ? ""
            : fmt::format("new revisions are not proven, because the keys cannot be read: {}",
                          client::ErrorText(unproven)));
    return base::Duration(0);
  }

  Finish();
  const absl::Status handled = AfterWatch(*end);
  return handled.ok() ? base::Duration(0) : Retry(handled);
}

base::Duration ArchiveJob::Retry(const absl::Status& why) {
  if (!context_.scheduler.stopping()) {
    error_.Set(fmt::format("the archive is stalled: {}", base::Message(why)));
  }
  return kArchiveRetryAfter;
}

absl::Status ArchiveJob::StartWatch() {
  RETURN_IF_ERROR(tracker_.Check());
  timeline_ = tracker_.current();
  const config::Policy& policy = context_.cluster.policy;
  capture::ArchiverOptions options{.cluster = context_.cluster.name,
                                   .timeline = timeline_->id(),
                                   .writer = timeline_->writer()->log->place().writer,
                                   .segment_every = policy.segment_every,
                                   .segment_bytes_max = policy.segment_bytes_max,
                                   .seal = context_.keys.seal,
                                   .keeper_version = ENGRAM_VERSION,
                                   .position = timeline_->ResumeArchive(),
                                   .expected = timeline_->ExpectedStates(),
                                   .avoided_member = avoided_member_,
                                   .read_budget = &read_budget_};
  std::erase_if(options.expected,
                [&](const auto& known) { return disputed_.contains(known.digest); });
  const repository::Environment& env = context_.env;
  capture::ArchiveSink& sink = *this;
  const std::lock_guard lock(mutex_);
  archiver_ = std::make_unique<capture::Archiver>(tracker_.cluster(), env.files, env.clock,
                                                  env.random, std::move(options), sink);
  return absl::OkStatus();
}

void ArchiveJob::Interrupt() {
  const std::lock_guard lock(mutex_);
  if (archiver_ != nullptr) archiver_->Stop();
}

void ArchiveJob::Finish() {
  if (archiver_ == nullptr) return;
  archiver_->Stop();
  archiver_->Step();
  timeline_->OnRunEnded();
  tracker_.Save();
  const std::lock_guard lock(mutex_);
  archiver_.reset();
}

absl::Status ArchiveJob::AfterWatch(const capture::ArchiveEnd& end) {
  switch (end.why) {
    case capture::ArchiveEnd::Why::kStopped:
      return absl::OkStatus();
    case capture::ArchiveEnd::Why::kGap:
      if (++gap_attempts_ < kGapAttemptsMax) break;
      gap_attempts_ = 0;
      return CloseGap(/*past_snapshot=*/true);
    case capture::ArchiveEnd::Why::kCompacted:
      return CloseGap(/*past_snapshot=*/false);
    case capture::ArchiveEnd::Why::kAnotherHistory:
      return tracker_.OnDiverged(*timeline_, end.text);
    case capture::ArchiveEnd::Why::kOtherState:
      return AfterOtherState(end);
    case capture::ArchiveEnd::Why::kFailed:
      break;
  }
  return absl::UnavailableError(end.text);
}

// The history broke, unless the other voters show that only one member's data is wrong.
absl::Status ArchiveJob::AfterOtherState(const capture::ArchiveEnd& end) {
  RETURN_IF_ERROR(tracker_.Check());
  if (tracker_.current() != timeline_) return absl::OkStatus();
  const StateFile known = timeline_->state();
  const capture::HistoryMark& mark = known.mark;
  if (capture::VoterCount(mark.members) <= 1) return tracker_.OnDiverged(*timeline_, end.text);

  const std::vector<capture::KnownState> others = tracker_.cluster().StatesOfVoters(
      mark, end.found.member_id, end.found.revision, kMemberTimeout);
  const auto others_have = [&](const capture::KnownState& state) {
    return std::ranges::count(others, state.digest, &capture::KnownState::digest) > 0;
  };
  const uint64_t recorder = end.expected.member_id;
  const bool recorder_left =
      recorder != 0 && std::ranges::count(mark.members, recorder, &catalog::Member::id) == 0;
  if (!others_have(end.expected) && !recorder_left && !known.doubted_members.contains(recorder))
    return tracker_.OnDiverged(*timeline_, end.text);
  if (!others_have(end.found)) timeline_->DoubtMember(end.found.member_id);

  LOG_ERROR("members disagree: compare `etcdctl endpoint hashkv --cluster`",
            {"cluster", context_.cluster.name}, {"revision", end.found.revision},
            {"member", fmt::format("{:x}", end.found.member_id)});
  if (others_have(end.expected) && !others_have(end.found)) avoided_member_ = end.found.member_id;
  disputed_.insert(end.expected.digest);
  timeline_->RequestSnapshot("members disagree");
  return absl::OkStatus();
}

// Compaction overtook the archive. A snapshot holds what is still there; the rest is lost, and that
// is recorded.
absl::Status ArchiveJob::CloseGap(bool past_snapshot) {
  // A cluster that was restored and marked compacted looks the same at first.
  RETURN_IF_ERROR(tracker_.Check());
  if (tracker_.current() != timeline_) return absl::OkStatus();
  // The next compaction would overtake a slow one.
  ASSIGN_OR_RETURN(const BackupResult taken, snapshots_.TakeUrgently());
  if (tracker_.current() != timeline_) return absl::OkStatus();

  const catalog::Object& snapshot = taken.object;
  const std::optional<catalog::Hole> gap = timeline_->SkipArchiveTo(
      past_snapshot ? snapshot.last_revision : snapshot.compact_revision, snapshot);
  tracker_.Save();
  if (!gap.has_value()) return absl::OkStatus();
  // Where the stores cannot say that another keeper has it, it counts as lost.
  if (const auto stored = tracker_.ObserveStores(); stored.ok() && CanRestore(*stored, *gap)) {
    LOG_INFO("revisions were compacted before this keeper saw them, but the stores have them",
             {"cluster", context_.cluster.name}, {"first", gap->first_revision},
             {"last", gap->last_revision});
    return absl::OkStatus();
  }
  ++gaps_;
  LOG_ERROR("revisions were lost: compacted before they were archived",
            {"cluster", context_.cluster.name}, {"first", gap->first_revision},
            {"last", gap->last_revision});
  return timeline_->writer()->depot->Note({ledger::HoleFound{*gap}});
}

std::string ArchiveJob::NewPath(const std::string& name) {
  return timeline_->writer()->depot->NewPath(name);
}

absl::Status ArchiveJob::Segment(catalog::Object object, const std::string& path) {
  const uint64_t events = object.events;
  std::string name = object.name;
  RETURN_IF_ERROR(timeline_->writer()->depot->Submit(std::move(object), path));
  timeline_->OnSubmitted(std::move(name));
  events_ += events;
  gap_attempts_ = 0;
  return absl::OkStatus();
}

void ArchiveJob::Seen(const capture::WholeRevision& revision, uint64_t member_id) {
  timeline_->OnRevision(revision, member_id);
  if (observer_) observer_(timeline_->id(), revision);
}

void ArchiveJob::KeysRead(const capture::States& states, const capture::ArchivePosition& position) {
  timeline_->OnKeysRead(states, position);
  tracker_.Save();
}

// The heartbeat takes it to the stores, which may be slow.
absl::Status ArchiveJob::Witness(const catalog::Witness& witness) {
  absl::Status recorded = timeline_->writer()->log->Append({ledger::Witnessed{witness}});
  if (recorded.ok()) {
    timeline_->OnWitness();
  } else {
    LOG_WARN("cannot record the digests of the first segments; a snapshot will prove them",
             {"cluster", context_.cluster.name}, {"error", recorded});
  }
  return recorded;
}

void ArchiveJob::Rows(const capture::KnownState& state, const events::LiveRows& rows) {
  SaveKnownRows(context_, capture::KnownRows::Encode(
                              {timeline_->id(), state.revision, state.member_id}, rows));
}

void ArchiveJob::LeaseUnknown(int64_t revision) { timeline_->OnIncomplete(revision); }

void ArchiveJob::Rights(uint64_t rights) { timeline_->OnRights(rights); }

void ArchiveJob::Watched(const capture::ArchivePosition& position, base::Duration at) {
  if (timeline_->OnWatched(position, at)) tracker_.Save();
}

void ArchiveJob::Covered(base::Duration at) { timeline_->OnCovered(at); }

base::Duration ArchiveJob::LongerInterval() {
  if (sharing_.ArchiveIsCovered()) return config::StandbyInterval(context_.cluster.policy);
  return IntervalForBacklog(context_.cluster.policy.segment_every,
                            timeline_->writer()->depot->states());
}

void ArchiveJob::Report(AgentState* out) const {
  error_.AppendTo(&out->error);
  out->stands_by = sharing_.ArchiveIsCovered();
  out->holes = gaps_;
  out->events = events_;
}

}  // namespace agent
