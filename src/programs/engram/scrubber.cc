#include "scrubber.h"

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "base/status.h"
#include "bolt/db.h"
#include "member/stored_log.h"
#include "wal/scan.h"
#include "wal/scrub.h"

namespace engram {
namespace {

constexpr uint64_t kScrubStepBytes = 1 << 20;
// The first pass begins after this part of the interval, and a pass pauses for about as long.
constexpr int kIntervalParts = 24;
// Between the steps of an urgent pass: about 30 MiB/s.
constexpr base::Duration kAuditPause = std::chrono::milliseconds(30);
constexpr int kRetireAttemptsMax = 20;
// In election timeouts: for how long the others must have had a majority.
constexpr int kMajoritySettles = 3;

double WallSeconds() { return std::chrono::duration<double>(base::SystemClock().Wall()).count(); }

// etcd refuses damage even in a segment that it does not need. The oldest goes first, as in a
// purge, so that a crash leaves no gap.
absl::Status SetSegmentsAside(base::Files& files, const std::string& dir, uint64_t last) {
  ASSIGN_OR_RETURN(const auto names, wal::ListSegments(files, dir));
  for (const wal::SegmentName& name : names) {
    if (name.sequence > last) break;
    const std::string path = base::JoinPath(dir, wal::FormatSegmentName(name));
    absl::Status renamed = files.Rename(path, path + ".broken");
    if (!renamed.ok() && !absl::IsNotFound(renamed)) return renamed;  // else purged meanwhile
  }
  return files.SyncDirectory(dir);
}

// Whether the voters that this member reaches are no majority without it. The only voter has nobody
// to wait for.
bool IsNeededByQuorum(const member::Member& member) {
  const std::vector<uint64_t> voters = member.membership()->Voters();
  const auto votes = [&](uint64_t id) { return std::ranges::find(voters, id) != voters.end(); };
  const auto others = std::ranges::count_if(
      member.peers(), [&](const peer::PeerFacts& peer) { return peer.active && votes(peer.id); });
  return voters.size() > 1 && votes(member.id()) && others <= std::ssize(voters) / 2;
}

}  // namespace

void DamageRecord::Note(File file) { found_at_seconds_[file] = WallSeconds(); }

void DamageRecord::Export(base::Metrics& metrics) const {
  for (const File file : {kDb, kWal}) {
    prometheus::Gauge& gauge = metrics.Gauge("engram_damage_found_timestamp_seconds",
                                             "When this process last found damaged data, or 0.",
                                             {{"file", file == kDb ? "db" : "wal"}});
    metrics.OnScrape([this, file, &gauge] { gauge.Set(found_at_seconds_[file]); });
  }
}

Scrubber::Scrubber(member::Member& member, base::Duration interval, DamageRecord& damage,
                   base::Metrics& metrics)
    : member_(member),
      interval_(interval),
      damage_(damage),
      passes_(metrics.Counter("engram_scrub_passes_total", "Completed scrubs of the db and WAL.")),
      failures_(metrics.Counter("engram_scrub_failures_total", "Scrubs that ended in an error.")),
      read_bytes_(metrics.Counter("engram_scrub_read_bytes_total", "Bytes that scrubs have read.")),
      last_success_(metrics.Gauge("engram_scrub_last_success_timestamp_seconds",
                                  "When the last scrub was completed, or 0.")) {
  if (member.backend().had_damaged_meta_page()) damage.Note(DamageRecord::kDb);
  damage.Export(metrics);
  thread_ = std::thread([this] { Run(); });
}

Scrubber::~Scrubber() {
  stop_.Set();
  thread_.join();
}

void Scrubber::Run() {
  const base::Clock& clock = base::SystemClock();
  const base::Duration pause_min = interval_ / kIntervalParts;
  auditing_ = member_.backend().skipped_audit();
  // By then it is known which peers are there.
  const base::Duration audit_delay = std::min(pause_min, member_.options().election_timeout());
  for (base::Duration pause = auditing_ ? audit_delay : pause_min; !stop_.WaitFor(pause);) {
    const base::Duration begun = clock.Monotonic();
    std::vector<bolt::PageId> damaged;
    absl::Status status = ScrubDb(&damaged);
    auditing_ = false;
    if (!member_.status().failed) status.Update(ScrubWal());
    if (stop_.is_set() || member_.status().failed) return;
    const base::Duration took = clock.Monotonic() - begun;
    if (!damaged.empty()) {
      LOG_ERROR(
          "pages of the db are damaged. The quorum needs this member, so it runs until one of them "
          "is read, as by a compaction or a snapshot; bring back the other members",
          {"first-page", damaged.front()}, {"pages", damaged.size()});
    }
    pause = pause_min;
    if (!status.ok()) {
      failures_.Increment();
      LOG_ERROR("the scrub failed; check the disk", {"error", status});
    } else if (damaged.empty()) {
      member_.trust().set_damaged(false);
      last_success_.Set(WallSeconds());
      passes_.Increment();
      LOG_INFO("scrubbed the db and the WAL", {"took", base::DurationText(took)});
      pause = std::max(interval_ - took, pause_min);
    }
    if (!damaged.empty()) {
      auditing_ = AwaitMajorityOfOthers(pause_min);
      pause = {};
    }
  }
}

bool Scrubber::AwaitMajorityOfOthers(base::Duration patience) {
  const base::Duration step = std::min(patience, member_.options().election_timeout());
  int settled = 0;
  for (base::Duration waited{}; waited < patience && !stop_.WaitFor(step); waited += step) {
    settled = IsNeededByQuorum(member_) ? 0 : settled + 1;
    if (settled == kMajoritySettles) return true;
  }
  return false;
}

bool Scrubber::Pace(uint64_t bytes) {
  read_bytes_.Increment(static_cast<double>(bytes));
  unpaced_bytes_ += bytes;
  if (unpaced_bytes_ < kScrubStepBytes) return true;
  unpaced_bytes_ = 0;
  const uint64_t usual_wal_bytes = std::max<uint64_t>(member_.options().max_wals, 5) << 26;
  const uint64_t steps = (member_.backend().sizes().file_bytes + usual_wal_bytes) / kScrubStepBytes;
  const base::Duration pause = interval_ / kIntervalParts / static_cast<int64_t>(steps + 1);
  return !stop_.WaitFor(auditing_ ? std::min(pause, kAuditPause) : pause);
}

// Damage that cannot be undone here ends the member, by the backend's own report. While that would
// end the quorum too, the pages are added to `damaged` instead.
absl::Status Scrubber::ScrubDb(std::vector<bolt::PageId>* damaged) {
  mvcc::Backend& backend = member_.backend();
  absl::Status status;
  for (uint64_t offset = 0;; offset += kScrubStepBytes) {
    const absl::StatusOr<bolt::ScrubStep> step =
        backend.Scrub(offset, kScrubStepBytes, /*keep_going=*/IsNeededByQuorum(member_));
    status.Update(step.status());  // one unreadable part must not hide the rest
    if (step.ok() && !step->damaged.empty()) {
      damage_.Note(DamageRecord::kDb);
      member_.trust().set_damaged(true);
      damaged->insert(damaged->end(), step->damaged.begin(), step->damaged.end());
    }
    if (step.ok() && !step->rewritten.empty()) {
      damage_.Note(DamageRecord::kDb);
      LOG_ERROR("pages of the db were damaged on the disk, and were rewritten from memory",
                {"path", backend.path()}, {"first-page", step->rewritten.front()},
                {"pages", step->rewritten.size()});
    }
    const uint64_t left = std::max(backend.sizes().file_bytes, offset) - offset;
    const bool done = step.ok() ? step->done : left <= kScrubStepBytes;
    if (!Pace(std::min(left, kScrubStepBytes)) || done || member_.status().failed) return status;
  }
}

absl::Status Scrubber::ScrubWal() {
  const member::MemberOptions& options = member_.options();
  ASSIGN_OR_RETURN(auto damaged,
                   wal::Scrub(*options.files, member::PathsOf(options).wal_dir, member_.wal().end(),
                              [this](uint64_t bytes) { return Pace(bytes); }));
  ASSIGN_OR_RETURN(const auto names,
                   wal::ListSegments(*options.files, member::PathsOf(options).wal_dir));
  const auto is_after_snapshot = [this](const wal::SegmentName& name) {
    return name.index > member_.status().snapshot_index;
  };
  const auto lacks_start = [&] {
    return !names.empty() && names.front().sequence > 0 &&
           std::ranges::all_of(names, is_after_snapshot);
  };
  // A received snapshot releases segments a moment before the status shows it.
  if (lacks_start() && !stop_.WaitFor(options.election_timeout()) && lacks_start()) {
    damaged[names.front().sequence - 1] = absl::DataLossError(
        "the segment before " + wal::FormatSegmentName(names.front()) + " is missing");
  }
  for (const auto& [sequence, error] : damaged) {
    damage_.Note(DamageRecord::kWal);
    LOG_ERROR("a WAL segment is damaged on the disk", {"error", error});
    RETURN_IF_ERROR(RetireSegment(sequence));
    RETURN_IF_ERROR(SetSegmentsAside(*options.files, member::PathsOf(options).wal_dir, sequence));
    LOG_WARN("the damaged WAL segment is no longer needed; it and older ones are now *.broken",
             {"sequence", sequence});
  }
  return absl::OkStatus();
}

// The member has all that the segment held, and a start reads the log from the last raft snapshot.
absl::Status Scrubber::RetireSegment(uint64_t sequence) {
  const member::MemberOptions& options = member_.options();
  member_.wal().RequestCut(sequence);
  for (int attempt = 0; attempt < kRetireAttemptsMax; ++attempt) {
    ASSIGN_OR_RETURN(const auto names,
                     wal::ListSegments(*options.files, member::PathsOf(options).wal_dir));
    const auto holds_snapshot = [&](const wal::SegmentName& name) {
      return name.sequence > sequence && name.index <= member_.status().snapshot_index;
    };
    if (std::ranges::any_of(names, holds_snapshot)) return absl::OkStatus();
    member_.AdvanceSnapshot();
    if (stop_.WaitFor(options.election_timeout() / 2)) break;
  }
  return absl::UnavailableError(
      "a restart would need the damaged WAL segment, and no raft snapshot could be taken; run "
      "'engramctl snapshot save' before this member stops");
}

}  // namespace engram
