#include "agent/snapshot_job.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "agent/proofs.h"
#include "agent/row_file.h"
#include "base/log.h"
#include "base/status.h"
#include "base/time_text.h"
#include "capture/membership.h"
#include "capture/quorum.h"
#include "catalog/breaks.h"
#include "catalog/recordings.h"
#include "client/methods.h"
#include "depot/sealed_file.h"
#include "maintenance/cleanup.h"
#include "proto/rpc.pb.h"
#include "repository/guard_names.h"

namespace agent {
namespace {

constexpr std::string_view kSealedName = "full.sealed";
constexpr base::Duration kSnapshotRetryAfter = std::chrono::seconds(10);
// Doubled each time, up to half the interval of snapshots.
constexpr base::Duration kNoRoomPause = std::chrono::minutes(1);
constexpr base::Duration kPollClusterEvery = std::chrono::seconds(10);
constexpr char kNoQuorumError[] = "the cluster has no quorum";

// Whether a snapshot's source belongs to the cluster as it was seen before and after the download.
// For a moment in between, a wiped member may have been the only one to respond.
bool IsOfCluster(const capture::MemberState& source, const capture::HistoryMark& before,
                 const capture::HistoryMark& after) {
  if (!capture::WhyAnotherHistory(before, capture::MarkOf(source)).empty()) return false;
  return source.members.empty() || after.members.empty() ||
         capture::HasMajorityOf(before.members, source.members) ||
         capture::HasMajorityOf(after.members, source.members);
}

// Whether the other voters confirm a snapshot that differs from a delivery, also the one that sent
// that, unless its data was in doubt already.
bool NoVoterHasTheOldState(capture::Cluster& cluster, const StateFile& known,
                           const capture::Full& full, const std::vector<Delivery>& deliveries) {
  const capture::States& own = full.examination.states;
  for (const Delivery& old : deliveries) {
    const int64_t revision =
        old.contradicted != 0 ? own.first : std::min(own.last(), old.states.last());
    const events::StateDigest found = own.At(revision);
    if (old.contradicted == 0 && !catalog::StatesDiffer(found, old.states.At(revision))) continue;
    if (known.doubted_members.contains(old.member_id)) return false;
    const std::vector<capture::KnownState> others =
        cluster.StatesOfVoters(known.mark, full.member.member_id, revision, kMemberTimeout);
    const bool sender_answered =
        old.member_id == full.member.member_id ||
        std::ranges::count(others, old.member_id, &capture::KnownState::member_id) > 0;
    return sender_answered && !others.empty() &&
           std::ranges::all_of(others, [&](const auto& other) { return other.digest == found; });
  }
  return false;
}

// The newest state in the stores, unless this keeper has come as far. Its state directory may be
// new, or as old as a reverted machine.
std::optional<capture::KnownState> NewestUnseenState(const ActiveTimeline& timeline) {
  const StateFile own = timeline.state();
  const std::vector<capture::KnownState> states = timeline.ExpectedStates();
  const auto newest = std::ranges::max_element(states, {}, &capture::KnownState::revision);
  const int64_t seen =
      own.last_full.has_value() ? std::max(own.last_full->last_revision, own.archive.revision) : 0;
  return newest != states.end() && newest->revision > seen ? std::optional(*newest) : std::nullopt;
}

// What another endpoint has at the snapshot's revision.
absl::StatusOr<Delivery> ReadAnotherMember(capture::Cluster& cluster, const capture::Full& full) {
  const std::vector<capture::MemberState> members = cluster.SurveyQuorum(kMemberTimeout);
  const auto other = std::ranges::find_if(members, [&](const capture::MemberState& one) {
    return one.quorum.ok() && one.member_id != full.member.member_id;
  });
  if (other == members.end()) return absl::UnavailableError("no other endpoint has a quorum");
  const int64_t revision = full.examination.bounds.revision;
  ASSIGN_OR_RETURN(const auto client, cluster.ClientOf(other->endpoint, kMemberTimeout));
  ASSIGN_OR_RETURN(const events::StateDigest state, capture::ReadState(*client, revision));
  return Delivery{
      fmt::format("member {:x}", other->member_id), other->member_id, {revision, {state}}};
}

}  // namespace

SnapshotJob::SnapshotJob(const Context& context, TimelineTracker& tracker, TimelineWriters& writers,
                         WorkSharing& sharing, std::function<std::string()> kubernetes_version)
    : context_(context),
      tracker_(tracker),
      writers_(writers),
      sharing_(sharing),
      kubernetes_version_(std::move(kubernetes_version)),
      error_(context),
      throttle_(context),
      relay_(context, tracker) {}

base::Duration SnapshotJob::Step() {
  const base::Clock& clock = context_.env.clock;
  // One that is under way may be the one that is due.
  if (!taking_mutex_.try_lock()) return kPollEvery;
  const base::MutexLock taking(taking_mutex_, std::adopt_lock);
  tracker_.EndIfForked(TimelineTracker::Doubts::kLasting);
  if (clock.Monotonic() >= poll_at_ && !IsDue(*tracker_.current())) {
    // It may find a reason to take one early. The archive and the verdict report a failure.
    tracker_.Check().IgnoreError();
    poll_at_ = clock.Monotonic() + kPollClusterEvery;
  }
  if (const auto timeline = tracker_.current(); !IsDue(*timeline)) {
    error_.Set(timeline->has_quorum() ? "" : kNoQuorumError);
    return kPollEvery;
  }
  if (clock.Monotonic() < retry_at_) return kPollEvery;

  const absl::StatusOr<BackupResult> taken = TakeIfThereIsRoom({.scheduled = true});
  if (taken.ok()) {
    error_.Set(taken->member.quorum.ok() ? "" : kNoQuorumError);
  } else if (!context_.scheduler.stopping()) {
    error_.Set(fmt::format("cannot take a snapshot: {}", base::Message(taken.status())));
    retry_at_ = clock.Monotonic() + kSnapshotRetryAfter;
  }
  return kPollEvery;
}

bool SnapshotJob::IsDue(ActiveTimeline& timeline) {
  using Need = ActiveTimeline::SnapshotNeed;
  const Need need = timeline.NeedForSnapshot();
  return need == Need::kRequired ||
         (need == Need::kScheduled && !sharing_.SnapshotIsCovered(timeline));
}

absl::StatusOr<BackupResult> SnapshotJob::Take(const SnapshotProgress& progress) {
  const base::MutexLock taking(taking_mutex_);
  tracker_.EndIfForked(TimelineTracker::Doubts::kAll);
  return TakeLocked({.progress = progress});
}

absl::StatusOr<BackupResult> SnapshotJob::TakeUrgently() {
  ++urgent_;
  const base::MutexLock taking(taking_mutex_);
  absl::StatusOr<BackupResult> taken = TakeIfThereIsRoom({});
  --urgent_;
  return taken;
}

uint64_t SnapshotJob::RoomBytes() const {
  const uint64_t limit = context_.config.spool_bytes_max;
  const uint64_t used = tracker_.current()->writer()->depot->spool_bytes();
  return std::min(limit - std::min(limit, used),
                  context_.env.files.FreeBytes(context_.Dir()).value_or(limit));
}

// Each download costs the cluster as much whether it is stored or thrown away.
absl::StatusOr<BackupResult> SnapshotJob::TakeIfThereIsRoom(const Request& request) {
  const base::Clock& clock = context_.env.clock;
  if (no_room_.has_value() && clock.Monotonic() < no_room_->until &&
      RoomBytes() <= no_room_->room_bytes + no_room_->room_bytes / 4) {
    return no_room_->why;
  }
  absl::StatusOr<BackupResult> taken = TakeLocked(request);
  const std::optional<NoRoom> before = std::exchange(no_room_, std::nullopt);
  if (!absl::IsResourceExhausted(taken.status())) return taken;
  const base::Duration pause =
      std::min(before.has_value() ? 2 * before->pause : kNoRoomPause,
               std::max(kNoRoomPause, context_.cluster.policy.full_every / 2));
  no_room_ = {taken.status(), RoomBytes(), pause, clock.Monotonic() + pause};
  return taken;
}

absl::StatusOr<BackupResult> SnapshotJob::TakeLocked(const Request& request) {
  RETURN_IF_ERROR(tracker_.Check());
  if (const auto last = tracker_.current()->state().last_full; last && catalog::IsDisputed(*last)) {
    // The dispute may just have been accepted. If the stores cannot say, it is raised once more.
    tracker_.ObserveStores().IgnoreError();
  }
  // A new timeline is compared with no snapshot of the old one, so there is a second round at most.
  for (int round = 0; round < 2; ++round) {
    const std::shared_ptr<ActiveTimeline> timeline = tracker_.current();
    auto taken = TakeOn(*timeline, timeline->BeginSnapshot(), request);
    timeline->EndSnapshot(taken.ok() && taken->has_value());
    if (absl::IsResourceExhausted(taken.status())) timeline->writer()->depot->MakeRoom();
    RETURN_IF_ERROR(taken.status());
    if (std::optional<BackupResult>& result = *taken; result.has_value()) return *std::move(result);
  }
  return absl::AbortedError("the cluster's history changed twice while its snapshot was taken");
}

absl::StatusOr<std::optional<BackupResult>> SnapshotJob::TakeOn(
    ActiveTimeline& timeline, const std::optional<catalog::Object>& previous,
    const Request& request) {
  const capture::HistoryMark before = timeline.state().mark;
  ASSIGN_OR_RETURN(const Download download, DownloadFromAnyMember(previous, request));
  const capture::Full& full = download.full;
  RETURN_IF_ERROR(tracker_.Check());
  if (full.member.cluster_id != timeline.id().cluster_id || tracker_.current().get() != &timeline) {
    return absl::AbortedError("the cluster was replaced while its snapshot was taken");
  }
  if (!IsOfCluster(full.member, before, timeline.state().mark)) return std::nullopt;

  catalog::Object object = Describe(timeline, download);
  if (previous.has_value() && previous->rights != object.rights) {
    if (const std::optional<catalog::Time> until = timeline.LastSawRights(previous->rights)) {
      object.former_rights = previous->rights;
      object.former_rights_until = *until;
    }
  }
  if (Prove(timeline, download, previous, &object) && previous.has_value()) {
    // Another history has outgrown the old one unseen.
    RETURN_IF_ERROR(tracker_.OnDiverged(timeline, object.suspect));
    return std::nullopt;
  }
  if (context_.cluster.hashkv_by_rpc) {
    // A compaction may have overtaken the snapshot, which is no worse for that.
    if (const absl::Status called = ProveByRpc(full, &object); !called.ok()) {
      LOG_WARN("the snapshot cannot be proven by HashKV", {"cluster", context_.cluster.name},
               {"error", called});
    }
  }
  relay_.Consult(timeline, previous, &object);
  FollowSuspect(timeline.UnstoredSuspicion(), &object);

  RETURN_IF_ERROR(Submit(timeline, full, object));
  timeline.OnSnapshot(object);
  tracker_.Save();
  // Either side of a dispute may be wrong, so neither is compared again.
  if (catalog::IsDisputed(object) || download.contradicts.has_value()) {
    ForgetKnownRows(context_);
  } else if (!download.rows.empty()) {
    SaveKnownRows(context_, download.rows);
  }
  return BackupResult{.object = std::move(object),
                      .member = full.member,
                      .received_in = full.received_in,
                      .yielded = full.yielded,
                      .passed_over = tracker_.cluster().PassedOver()};
}

// A member that fails is passed over for the next one.
absl::StatusOr<SnapshotJob::Download> SnapshotJob::DownloadFromAnyMember(
    const std::optional<catalog::Object>& previous, const Request& request) {
  const repository::Environment& env = context_.env;
  const std::string scratch = context_.PathOf(repository::kScratchName);
  const maintenance::RemoveOnSignal plain_snapshot(scratch);
  std::optional<uint64_t> source;
  Download download;
  // After a restore or a lost host, the daemon archives nothing until it has its first snapshot.
  const bool resumes_backups = request.scheduled &&
                               !tracker_.current()->state().last_full.has_value() &&
                               tracker_.was_backed_up();
  const auto is_awaited = [&] { return urgent_ > 0 || resumes_backups; };
  capture::FullOptions options{
      .scratch_dir = scratch,
      .sealed_path = base::JoinPath(scratch, kSealedName),
      .seal = context_.keys.seal,
      .bytes_per_second = context_.cluster.snapshot_bandwidth,
      .open_max = std::min(capture::kOpenMax, context_.cluster.policy.full_every / 2),
      .urgent =
          [&] {
            return (is_awaited() && !context_.cluster.snapshot_bandwidth.has_value()) ||
                   throttle_.short_of_space();
          },
      .requested = !request.scheduled,
      .on_progress = request.progress,
      .may_go_on =
          [&](const capture::MemberState& member) {
            if (context_.scheduler.stopping()) return absl::CancelledError("stopped");
            source = member.member_id;
            return throttle_.AtPiece(member.endpoint, is_awaited);
          },
      .inspect =
          [&](const bolt::ReadTx& db, const capture::Examination& examination) {
            return InspectRows(db, examination, source.value_or(0), &download);
          }};
  if (previous.has_value()) {
    // Snapshots of different members check each other.
    options.previous_member = tracker_.current()->state().last_full.value_or(*previous).member_id;
  }

  absl::Status first_failure;
  while (true) {
    source.reset();
    download = {};
    auto full = capture::TakeFull(tracker_.cluster(), env.files, env.clock, env.random, options);
    download.strain = throttle_.End();
    if (full.ok()) {
      download.full = *std::move(full);
      return download;
    }
    first_failure.Update(full.status());
    // A full disk is no fault of the member.
    if (!source.has_value() || absl::IsResourceExhausted(full.status())) return first_failure;
    options.failed_members.insert(*source);
    if (options.failed_members.size() >= context_.cluster.endpoints.size()) return first_failure;
    LOG_WARN("a snapshot failed; trying another member", {"cluster", context_.cluster.name},
             {"error", full.status()});
  }
}

absl::Status SnapshotJob::InspectRows(const bolt::ReadTx& db,
                                      const capture::Examination& examination, uint64_t member_id,
                                      Download* download) const {
  const std::shared_ptr<ActiveTimeline> timeline = tracker_.current();
  const int64_t compacted = examination.bounds.compact_revision;
  if (!context_.cluster.policy.archive()) {
    ASSIGN_OR_RETURN(
        download->rows,
        capture::KnownRows::Encode({timeline->id(), examination.bounds.revision, member_id}, db));
  }
  if (timeline->newest_digested() >= compacted) return absl::OkStatus();
  const std::optional<catalog::Object> last = timeline->state().last_full;
  if (last.has_value() && catalog::IsDistrusted(*last)) return absl::OkStatus();
  std::optional<capture::KnownRows> known;
  // Without an archive, each run of a CronJob would restore the previous snapshot.
  if (const auto unseen = NewestUnseenState(*timeline);
      unseen.has_value() && unseen->revision < compacted && context_.cluster.policy.archive()) {
    known = RestoreKnownRows(context_, timeline->id(), *unseen);
  }
  if (!known.has_value()) known = LoadKnownRows(context_, timeline->id());
  if (!known.has_value() || known->origin().revision >= compacted) return absl::OkStatus();
  ASSIGN_OR_RETURN(const bool fits, known->CanPrecede(db, compacted));
  if (!fits) download->contradicts = known->origin();
  return absl::OkStatus();
}

catalog::Object SnapshotJob::Describe(const ActiveTimeline& timeline,
                                      const Download& download) const {
  const capture::Full& full = download.full;
  const capture::Examination& examination = full.examination;
  catalog::Object object;
  object.kind = catalog::Kind::kFull;
  object.timeline = timeline.id();
  object.writer = writers_.writer_id();
  object.last_revision = examination.bounds.revision;
  object.first_revision = std::max(int64_t{1}, examination.bounds.compact_revision);
  object.compact_revision = examination.bounds.compact_revision;
  object.name = writers_.NewName(
      *timeline.writer(),
      fmt::format("fulls/{:016x}-{}", object.last_revision, base::CompactUtc(full.seen.from)),
      ".db.zst");
  object.first_seen = object.last_seen = full.seen;
  depot::SetSealed(full.sealed, &object);

  object.member_id = full.member.member_id;
  object.members = full.members;
  if (full.member.quorum.ok()) object.outlives = timeline.outlived();
  object.raft_index = full.member.raft_index;
  object.quota_bytes = full.member.quota_bytes;
  object.server_version = full.member.version;
  object.storage_version = examination.storage_version;
  object.keeper_version = ENGRAM_VERSION;
  object.kubernetes_version = kubernetes_version_();
  object.state = examination.states.At(object.last_revision);
  object.passed = timeline.Passed(examination.states);
  object.rights = examination.rights;
  object.key_count = examination.key_count;
  object.prefix_counts = examination.prefix_counts;
  object.leased_counts = examination.leased_counts;
  object.encryptions = examination.encryptions;
  object.strain = full.member.quorum.ok()
                      ? download.strain
                      : fmt::format("{}{}{}", catalog::kNoQuorum,
                                    download.strain.empty() ? "" : "; ", download.strain);
  return object;
}

bool SnapshotJob::Prove(const ActiveTimeline& timeline, const Download& download,
                        const std::optional<catalog::Object>& previous,
                        catalog::Object* object) const {
  const capture::Full& full = download.full;
  const StateFile known = timeline.state();
  SnapshotEvidence evidence{.previous = previous,
                            .deliveries = timeline.Deliveries(previous),
                            .history_break = known.history_break,
                            .suspect_share = context_.cluster.suspect_share,
                            .now = context_.env.clock.Wall()};
  if (const auto& rows = download.contradicts; rows.has_value()) {
    const bool of_snapshot = !context_.cluster.policy.archive() && known.last_full.has_value();
    evidence.deliveries.push_back(
        {.name = of_snapshot ? known.last_full->name : std::string(kArchiveName),
         .member_id = rows->member_id,
         .contradicted = rows->revision});
  }
  // Without an archive, nothing else proves the rows that were written since.
  if (!context_.cluster.policy.archive() && !context_.cluster.hashkv_by_rpc &&
      full.origin.voters > 1 && previous.has_value() &&
      previous->last_revision < object->compact_revision) {
    if (absl::StatusOr<Delivery> other = ReadAnotherMember(tracker_.cluster(), full); other.ok()) {
      evidence.deliveries.push_back(*std::move(other));
    } else {
      LOG_INFO("the snapshot is not compared with another member",
               {"cluster", context_.cluster.name}, {"why", other.status()});
    }
  }
  const bool differs_from_itself = JudgeSnapshot(full, evidence, object);
  if (full.origin.voters == 1) return differs_from_itself;
  return object->HasCause<catalog::cause::Dispute>() &&
         NoVoterHasTheOldState(tracker_.cluster(), known, full, evidence.deliveries);
}

absl::Status SnapshotJob::ProveByRpc(const capture::Full& full, catalog::Object* object) const {
  if (!full.member.quorum.ok()) return absl::OkStatus();
  capture::Cluster& cluster = tracker_.cluster();
  ASSIGN_OR_RETURN(const capture::MemberState other,
                   capture::ChooseSnapshotSource(cluster.SurveyQuorum(kMemberTimeout),
                                                 full.member.member_id, {}));
  // Of several members, the one that sent the snapshot cannot vouch for it.
  const auto can_vouch = [&](uint64_t id) {
    return full.origin.voters <= 1 || id != full.member.member_id;
  };
  if (!other.quorum.ok() || !can_vouch(other.member_id)) return absl::OkStatus();

  ASSIGN_OR_RETURN(const auto member, cluster.Only(other.endpoint));
  etcdserverpb::HashKVRequest request;
  request.set_revision(object->last_revision);
  const auto response =
      member->Call(client::kHashKV, request, {.timeout = std::chrono::minutes(1)});
  RETURN_IF_ERROR(base::Annotate(response.status(), other.endpoint));
  const uint64_t witness = response->header().member_id();  // an endpoint may lead to several
  if (!can_vouch(witness)) return absl::OkStatus();

  // Only equal triples say anything: a compaction in between changes the hash.
  const int64_t compact = std::max(int64_t{0}, response->compact_revision());
  if (compact != object->compact_revision) return absl::OkStatus();
  if (response->hash() != full.examination.hash.hash) {
    object->SetSuspect(
        catalog::cause::Dispute{},
        fmt::format(
            "HashKV at revision {} is {:08x} in the snapshot, and member {:x} reports {:08x}",
            object->last_revision, full.examination.hash.hash, witness, response->hash()));
    return absl::OkStatus();
  }
  object->proofs.push_back({.method = catalog::Proof::Method::kHashByRpc,
                            .to = object->last_revision,
                            .compact_revision = compact,
                            .hash = response->hash(),
                            .against = fmt::format("{:016x}", witness),
                            .at = context_.env.clock.Wall()});
  return absl::OkStatus();
}

absl::Status SnapshotJob::Submit(const ActiveTimeline& timeline, const capture::Full& full,
                                 const catalog::Object& object) {
  base::Files& files = context_.env.files;
  depot::Depot& spool = *timeline.writer()->depot;
  const std::string path = spool.NewPath(object.name);
  RETURN_IF_ERROR(
      files.Rename(base::JoinPath(context_.PathOf(repository::kScratchName), kSealedName), path));
  if (absl::Status submitted = spool.Submit(object, path); !submitted.ok()) {
    files.Remove(path).IgnoreError();  // the spool clears it at the next start otherwise
    return submitted;
  }

  LOG_INFO("snapshot taken", {"cluster", context_.cluster.name}, {"revision", object.last_revision},
           {"bytes", object.stored_bytes});
  if (!object.suspect.empty()) {
    LOG_ERROR("the snapshot is suspect", {"cluster", context_.cluster.name},
              {"snapshot", object.name}, {"why", object.suspect});
  }
  const base::MutexLock lock(mutex_);
  encryptions_ = full.examination.encryptions;
  return absl::OkStatus();
}

std::set<std::string> SnapshotJob::encryptions() const {
  const base::MutexLock lock(mutex_);
  return encryptions_;
}

void SnapshotJob::Report(AgentState* out) const {
  error_.AppendTo(&out->error);
  throttle_.Report(out);
}

}  // namespace agent
