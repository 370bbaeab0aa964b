#include "space/pilot.h"

#include <algorithm>
#include <utility>

#include "base/files.h"
#include "base/log.h"
#include "member/stored_log.h"
#include "mvcc/disk_reserve.h"
#include "proto/rpc.pb.h"

namespace space {
namespace {

// In election timeouts: for how long a file must be too large, and the longest wait for a turn.
constexpr int kDefragmentationSettles = 2;
constexpr int kDefragmentationRetry = 4;
// A smaller db says little about how its records fill pages.
constexpr double kPackingSampleBytesMin = 1 << 20;
// A restart forgets less growth than one such step of the quota, while nothing is refused yet.
constexpr int64_t kSavedGrowthSteps = 400;
constexpr base::Duration kReportInterval = std::chrono::hours(1);
constexpr base::Duration kLongWaitForPeers = std::chrono::minutes(10);

std::string PrefixWithMostHistory(const mvcc::UsageSample& usage) {
  const auto most =
      std::max_element(usage.rows.begin(), usage.rows.end(), [](const auto& a, const auto& b) {
        return a.counts.stored_history_bytes() < b.counts.stored_history_bytes();
      });
  return most == usage.rows.end() ? "" : PrefixText(most->prefix);
}

CountedPrefixes GrowthBeforeStart(GrowthFile& file) {
  absl::StatusOr<CountedPrefixes> counted = file.Read();
  if (counted.ok()) return *std::move(counted);
  LOG_WARN("autopilot: counting the growth of prefixes anew", {"error", counted.status()});
  return {};
}

}  // namespace

Pilot::Pilot(member::Member& member, mvcc::UsageMeter& meter, base::Metrics& metrics)
    : member_(member),
      options_(member.options()),
      growth_file_(*options_.files, member::PathsOf(options_).member_dir),
      admission_(member, meter, metrics, GrowthBeforeStart(growth_file_)),
      compactions_(metrics, *options_.clock, "compact"),
      defragmentations_(metrics, *options_.clock, "defragment") {}

base::Duration Pilot::Tick() {
  MeasureDisk();
  const Observation seen = admission_.Refresh();
  const base::Duration now = options_.clock->Monotonic();
  ExtendTimeline(seen.usage, now);
  ConsiderCompaction(seen, now);
  ConsiderDefragmentation(seen, now);
  SaveGrowth(seen.fill);
  if (defragmentation_poll_ != nullptr) return options_.tick;
  return std::clamp(TimeToPressure(seen.fill), options_.tick, options_.election_timeout());
}

OwnState Pilot::own_state() const {
  // Read first: the lag is counted from a revision that is no lower.
  const int64_t revision = member_.store().current_revision();
  return {.watched_revision = revision - member_.watch_hub().stats().max_lag,
          .busy = claims_defragmentation_ || member_.backend().sizes().defragmenting ||
                  member_.status().fitness > member::Fitness::kSlowWal};
}

void Pilot::MeasureDisk() {
  const mvcc::Backend& backend = member_.backend();
  const absl::StatusOr<uint64_t> free = options_.files->FreeBytes(base::DirName(backend.path()));
  if (free.ok()) {
    disk_free_bytes_ = static_cast<int64_t>(std::min<uint64_t>(*free, INT64_MAX / 4));
  } else {
    disk_free_bytes_.reset();
    if (!reported_disk_error_)
      LOG_WARN("autopilot: cannot measure the free disk space", {"error", free.status()});
  }
  reported_disk_error_ = !free.ok();
}

void Pilot::SaveGrowth(const Fill& fill) {
  const absl::Status saved =
      growth_file_.Update(admission_.counted(), 1 + fill.limit / kSavedGrowthSteps);
  if (!saved.ok() && !reported_growth_error_)
    LOG_WARN("autopilot: cannot save the growth of prefixes", {"error", saved});
  reported_growth_error_ = !saved.ok();
}

void Pilot::ExtendTimeline(const mvcc::UsageSample& usage, base::Duration now) {
  const mvcc::Store& store = member_.store();
  if (std::exchange(timeline_load_, usage.loads) != usage.loads) {
    // The history that was found in the db is taken as spread evenly.
    timeline_ = {};
    timeline_.Add(
        {.time = now,
         .revision = std::max<int64_t>(store.compact_revision(), 0),
         .history_bytes = usage.history_added_bytes - usage.total.stored_history_bytes()});
  }
  timeline_.Add({.time = now,
                 .revision = store.current_revision(),
                 .history_bytes = usage.history_added_bytes});
}

bool Pilot::MayAct() const {
  return member_.leader() != raft::kNoNode && !member_.alarms().HasCorrupt() &&
         member_.status().fitness <= member::Fitness::kSlowWal;
}

void Pilot::ConsiderCompaction(const Observation& seen, base::Duration now) {
  const Pressure needed = member_.is_leader() ? Pressure::kLeaderActs : Pressure::kAnyMemberActs;
  if (proposing_ || seen.compacting)
    next_compaction_ = std::max(next_compaction_, now + options_.tick);
  if (now < next_compaction_ || PressureOf(seen.fill) < needed || !MayAct()) {
    compaction_poll_ = nullptr;
    return;
  }
  if (compaction_poll_ == nullptr) compaction_poll_ = PeerPoll::Start(member_);
  const std::optional<PeerStates> peers = compaction_poll_->result();
  if (!peers.has_value()) return;
  compaction_poll_ = nullptr;

  const std::optional<int64_t> revision = RevisionToCompact(
      {.fill = seen.fill,
       .compact_revision = member_.store().compact_revision(),
       .removed_bytes = seen.usage.history_added_bytes - seen.usage.total.stored_history_bytes(),
       .watched_revision = std::min(peers->watched_revision, own_state().watched_revision),
       .knows_all_watchers = peers->knows_all_watchers,
       .now = now,
       .election_timeout = options_.election_timeout()},
      timeline_);
  if (!revision.has_value()) return;
  next_compaction_ = now + options_.election_timeout();
  Compact(*revision, seen);
}

void Pilot::Compact(int64_t revision, const Observation& seen) {
  LOG_WARN("autopilot: compacting early, because history fills the store", {"revision", revision},
           {"current-revision", member_.store().current_revision()},
           {"prefix", PrefixWithMostHistory(seen.usage)}, {"history-bytes", seen.fill.history()},
           {"limit", "quota"}, {"limit-bytes", seen.fill.limit});
  etcdserverpb::CompactionRequest request;
  request.set_revision(revision);
  proposing_ = true;
  member_.Propose(member::RequestKind::kCompaction, request.SerializeAsString(),
                  std::make_unique<member::CallbackProposal>(
                      [this, revision](const member::ApplyResult& result) {
                        // Somebody else may have compacted meanwhile.
                        const bool done =
                            result.status.ok() || result.status == mvcc::CompactedError();
                        if (!done)
                          LOG_WARN("autopilot: failed to compact", {"revision", revision},
                                   {"error", result.status});
                        compactions_.Count(done);
                        proposing_ = false;
                      }));
}

void Pilot::ConsiderDefragmentation(const Observation& seen, base::Duration now) {
  const mvcc::BackendSizes sizes = member_.backend().sizes();
  const FileFacts file{
      .file_bytes = static_cast<int64_t>(sizes.file_bytes),
      .used_bytes = seen.fill.used,
      .disk_free_bytes = disk_free_bytes_.value_or(0),
      .file_quota_bytes = options_.quota_counts_live_pages ? -1 : member_.quota_bytes(),
      .limit_bytes = seen.fill.limit,
      .packed_bytes = EstimatePackedBytes(seen),
      .data_bytes = seen.fill.data};
  const base::Duration election = options_.election_timeout();
  const bool must_wait = seen.compacting || sizes.defragmenting ||
                         (defragmented_.has_value() && now < PauseEnd(*defragmented_, file));
  const bool due = !must_wait && ShouldDefragment(file);
  if (!due && !must_wait && GainsFromDefragmentation(file)) ReportLackOfRoom(file, now);
  if (!due) next_peers_report_.reset();
  if (!due || !MayAct())
    next_defragmentation_ =
        std::max(next_defragmentation_, now + kDefragmentationSettles * election);

  if (now >= next_defragmentation_) {
    claims_defragmentation_ = true;
    if (defragmentation_poll_ == nullptr) defragmentation_poll_ = PeerPoll::Start(member_);
    const std::optional<PeerStates> peers = defragmentation_poll_->result();
    if (!peers.has_value()) return;
    if (peers->all_idle) {
      Defragment(file, now);
    } else {
      ReportWaitForPeers(now);
      const auto longest = static_cast<uint64_t>((kDefragmentationRetry * election).count());
      next_defragmentation_ =
          now + base::Duration(static_cast<int64_t>(options_.random->Below(longest)));
    }
  }
  // A defragmentation that has started makes the member busy by itself.
  defragmentation_poll_ = nullptr;
  claims_defragmentation_ = false;
}

void Pilot::ReportLackOfRoom(const FileFacts& file, base::Duration now) {
  if (!disk_free_bytes_.has_value() || now < next_room_report_) return;
  next_room_report_ = now + kReportInterval;
  LOG_WARN(
      "autopilot: cannot defragment, because the disk lacks room for a copy of the db; free some "
      "of it, such as replaced/ and member/replaced*.db in the data directory",
      {"db-size-bytes", file.file_bytes}, {"disk-free-bytes", file.disk_free_bytes},
      {"needed-bytes", file.used_bytes + mvcc::kDiskReserveBytes});
}

void Pilot::ReportWaitForPeers(base::Duration now) {
  if (!next_peers_report_.has_value()) next_peers_report_ = now + kLongWaitForPeers;
  if (now < *next_peers_report_) return;
  next_peers_report_ = now + kReportInterval;
  LOG_WARN(
      "autopilot: cannot defragment, because another member is down, unfit or defragmenting; see "
      "'engramctl cluster status'");
}

int64_t Pilot::EstimatePackedBytes(const Observation& seen) {
  const mvcc::UsageCounts& total = seen.usage.total;
  const auto records =
      static_cast<double>(total.live_bytes + total.keys * mvcc::kStoredRecordOverheadBytes +
                          total.stored_history_bytes());
  if (!seen.compacting && just_defragmented_.exchange(false) && records >= kPackingSampleBytesMin) {
    const mvcc::BackendSizes sizes = member_.backend().sizes();  // `seen` may be of the old file
    packing_ = static_cast<double>(sizes.live_bytes + sizes.pending_bytes) / records;
  }
  return static_cast<int64_t>(records * packing_);
}

void Pilot::Defragment(const FileFacts& file, base::Duration now) {
  defragmented_ = NextDefragmented(defragmented_, file.file_bytes, now);
  LOG_INFO("autopilot: defragmenting, because the db file is larger than its data needs",
           {"db-size-bytes", file.file_bytes}, {"db-size-in-use-bytes", file.used_bytes});
  member_.backend().StartDefragment([this](const absl::Status& status) {
    if (status.ok()) {
      LOG_INFO("autopilot: finished defragmenting",
               {"db-size-bytes", member_.backend().sizes().file_bytes});
    } else {
      LOG_WARN("autopilot: failed to defragment", {"error", status});
    }
    just_defragmented_ = status.ok();
    defragmentations_.Count(status.ok());
  });
}

}  // namespace space
