#include "member/stored_log.h"

#include <algorithm>
#include <utility>

#include "base/status.h"
#include "member/db_check.h"
#include "member/fault.h"
#include "member/lost_log.h"
#include "wal/scan.h"
#include "wal/snap_file.h"

namespace member {
namespace {

absl::Status ReadFrom(const MemberOptions& options, const wal::SnapshotRecord& start,
                      StoredLog* stored) {
  ASSIGN_OR_RETURN(wal::Log::Opened opened,
                   wal::Log::Read(*options.files, stored->dir, start, LogOptionsOf(options)));
  stored->log = std::move(opened.log);
  stored->start = start;
  stored->entries.reserve(opened.recovered.entries.size());
  for (wal::Entry& entry : std::exchange(opened.recovered.entries, {})) {
    stored->entries.push_back({.term = entry.term,
                               .index = entry.index,
                               .type = static_cast<raft::EntryType>(entry.type),
                               .data = raft::Buffer::Own(std::move(entry.data))});
  }
  stored->recovered = std::move(opened.recovered);
  // A received snapshot replaces the log, but the WAL still holds the entries that were in it.
  // Terms never decrease along a log, so entries that end in an older term than the snapshot's are
  // those.
  if (!stored->entries.empty() && stored->entries.back().term < start.term) stored->entries.clear();
  return absl::OkStatus();
}

// For a db from before the newest snapshot: reads the entries since the db's. False when the WAL
// lacks some.
absl::StatusOr<bool> ReadFromOlderDb(const MemberOptions& options, const wal::SnapshotScan& scan,
                                     StoredLog* stored) {
  // Up to the first leader's term, a db does not show what the cluster began with: a restore puts
  // data into the db that was never in the log.
  if (stored->db.term <= 1) return false;
  // The db's own entry is read too, since its term must be compared.
  wal::SnapshotRecord start{.index = scan.first_segment.index};
  for (const wal::SnapshotRecord& record : scan.snapshots) {
    if (record.index <= stored->db.index) start = record;
  }
  if (start.index >= stored->db.index && start.term == 0) return false;

  const absl::Status read = ReadFrom(options, start, stored);
  if (absl::IsDataLoss(read)) return false;  // a gap, where a received snapshot took their place
  RETURN_IF_ERROR(read);
  // Logs that agree in one entry agree in all before it.
  const wal::SnapshotRecord& newest = scan.snapshots.back();
  return newest.index <= stored->last_index() &&
         stored->entries[newest.index - start.index - 1].term == newest.term;
}

// Lets the log begin at the db's entry, which the start snapshot need not be known for.
void BeginAtDb(StoredLog* stored) {
  const auto applied = static_cast<ptrdiff_t>(stored->db.index - stored->start.index);
  stored->entries.erase(stored->entries.begin(), stored->entries.begin() + applied);
  stored->start = {.index = stored->db.index, .term = stored->db.term};
}

// etcd records the members in the WAL since 3.5, and before that only in the .snap file.
absl::Status FillInMembers(const MemberOptions& options, wal::SnapshotRecord* start) {
  if (start->index == 0 || !start->conf_state.voters.empty()) return absl::OkStatus();
  ASSIGN_OR_RETURN(const wal::LoadedSnap loaded,
                   wal::LoadNewestSnap(*options.files, PathsOf(options).snap_dir, {start, 1},
                                       /*rename_broken=*/false));
  if (loaded.snap.has_value()) start->conf_state = loaded.snap->record.conf_state;
  return absl::OkStatus();
}

absl::Status CompleteOlderDb(const MemberOptions& options, const wal::SnapshotScan& scan,
                             StoredLog* stored) {
  const DbFacts& db = stored->db;
  const uint64_t snapshot_index = scan.snapshots.back().index;
  ASSIGN_OR_RETURN(const bool complete, ReadFromOlderDb(options, scan, stored));
  if (!complete) {
    return AsUnusableDb(base::MakeStatus(
        absl::StatusCode::kDataLoss,
        "failed to recover v3 backend from snapshot: failed to find database snapshot file "
        "(snap: snapshot file doesn't exist); {} holds raft entries up to {}, the log begins "
        "after {}",
        db.path, db.index, snapshot_index));
  }
  RETURN_IF_ERROR(CheckDbMatchesLog(*stored));
  BeginAtDb(stored);
  stored->warnings.push_back(
      fmt::format("the db file {} is older than the last raft snapshot ({} < {}); completing it "
                  "from the WAL",
                  db.path, db.index, snapshot_index));
  return absl::OkStatus();
}

}  // namespace

DataPaths PathsOf(const MemberOptions& options) {
  DataPaths paths;
  paths.member_dir = base::JoinPath(options.data_dir, "member");
  paths.snap_dir = base::JoinPath(paths.member_dir, "snap");
  paths.wal_dir =
      options.wal_dir.empty() ? base::JoinPath(paths.member_dir, "wal") : options.wal_dir;
  paths.db = base::JoinPath(paths.snap_dir, "db");
  return paths;
}

wal::LogOptions LogOptionsOf(const MemberOptions& options) {
  wal::LogOptions log;
  if (options.wal_segment_bytes > 0) log.segment_bytes = options.wal_segment_bytes;
  return log;
}

absl::StatusOr<StoredLog> ReadStoredLog(const MemberOptions& options, DbFacts own_db) {
  const DataPaths paths = PathsOf(options);
  StoredLog stored{.dir = paths.wal_dir, .db = std::move(own_db)};
  const auto scan = wal::ValidSnapshotRecords(*options.files, stored.dir);
  RETURN_IF_ERROR(AsDamagedLog(scan.status()));
  if (!scan->old_damage.ok()) {
    stored.warnings.push_back(fmt::format(
        "an old WAL segment is damaged or missing, and is not needed; before moving to etcd, "
        "delete the segments before {}: {}",
        wal::FormatSegmentName(scan->first_segment), base::Message(scan->old_damage)));
  }

  wal::SnapshotRecord start = scan->snapshots.back();
  if (stored.db.index < start.index) {
    const std::string received = base::JoinPath(paths.snap_dir, wal::SnapDbFileName(start.index));
    if (base::Exists(*options.files, received)) {
      auto facts = ReadDbFacts(options, received, [] {});
      RETURN_IF_ERROR(AsUnusableDb(facts.status()));
      stored.db = *std::move(facts);
    }
  }
  if (stored.db.index < start.index) {
    RETURN_IF_ERROR(CompleteOlderDb(options, *scan, &stored));
    return stored;
  }
  RETURN_IF_ERROR(FillInMembers(options, &start));
  RETURN_IF_ERROR(AsDamagedLog(ReadFrom(options, start, &stored)));
  RETURN_IF_ERROR(CheckDbMatchesLog(stored));
  return stored;
}

absl::Status Inspect(const MemberOptions& options) {
  RETURN_IF_ERROR(WithFault(Fault::kLostLog, CheckLogNotLost(options)));
  absl::StatusOr<DbFacts> db = ReadDbFacts(options, PathsOf(options).db, [] {});
  RETURN_IF_ERROR(AsUnusableDb(db.status()));
  return ReadStoredLog(options, *std::move(db)).status();
}

}  // namespace member
