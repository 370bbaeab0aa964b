#include "repair/own_log.h"

#include <utility>

#include "base/check.h"
#include "base/status.h"
#include "raft/codec.h"
#include "wal/scan.h"
#include "wal/snap_file.h"
#include "wal/v2_store.h"

namespace repair {
namespace {

// URLs are only hints for where to ask, so what cannot be decoded adds none.
void AddUrlsOfEntry(const wal::Entry& entry, std::set<std::string>* urls) {
  if (static_cast<raft::EntryType>(entry.type) != raft::EntryType::kConfChange) return;
  const auto change = raft::DecodeConfChange(entry.data);
  if (!change.ok()) return;
  const auto member = cluster::DecodeMember(change->context);
  if (member.ok()) urls->insert(member->peer_urls.begin(), member->peer_urls.end());
}

void AddUrlsOfSnapshot(const wal::SnapFile& snap, std::set<std::string>* urls) {
  const auto membership = wal::DecodeV2Store(snap.data);
  if (!membership.ok()) return;
  for (const wal::V2Member& member : membership->members)
    urls->insert(member.peer_urls.begin(), member.peer_urls.end());
}

}  // namespace

std::string ReplacedDbPath(base::Files& files, const member::DataPaths& paths) {
  // A member that is repaired again and again must not fill its disk.
  std::string path;
  for (const char* name : {"replaced.db", "replaced-2.db", "replaced-3.db"}) {
    path = base::JoinPath(paths.member_dir, name);
    if (!base::Exists(files, path)) break;
  }
  return path;
}

absl::StatusOr<OwnLog> OwnLog::Open(base::Files& files, const member::DataPaths& paths) {
  ASSIGN_OR_RETURN(const wal::SnapshotScan scan, wal::ValidSnapshotRecords(files, paths.wal_dir));
  const wal::SnapshotRecord& start = scan.snapshots.back();
  ASSIGN_OR_RETURN(wal::Log::Opened opened, wal::Log::Read(files, paths.wal_dir, start));
  ASSIGN_OR_RETURN(const wal::LoadedSnap loaded,
                   wal::LoadNewestSnap(files, paths.snap_dir, scan.snapshots, false));

  // It may have voted and acknowledged entries before it lost them.
  if (opened.recovered.state.term == 0) return absl::FailedPreconditionError("the WAL is empty");

  OwnLog own(files, paths);
  own.log_ = std::move(opened.log);
  own.state_ = opened.recovered.state;
  own.start_index_ = start.index;
  own.terms_.push_back(start.term);
  for (const wal::Entry& entry : opened.recovered.entries) {
    own.terms_.push_back(entry.term);
    AddUrlsOfEntry(entry, &own.peer_urls_);
  }
  if (loaded.snap) AddUrlsOfSnapshot(*loaded.snap, &own.peer_urls_);
  return own;
}

absl::Status OwnLog::Install(const Replacement& db) {
  CHECK_OP(db.index, >=, start_index_);
  const bool log_has_entry = db.index <= last_index() && terms_[db.index - start_index_] == db.term;
  const uint64_t committed_term = terms_[std::min(commit_index(), last_index()) - start_index_];
  if (!log_has_entry && (db.index <= commit_index() || db.term < committed_term))
    return absl::FailedPreconditionError("the WAL has another history than the cluster");

  RETURN_IF_ERROR(log_->Resume());
  if (base::Exists(*files_, paths_.db)) {
    RETURN_IF_ERROR(files_->Rename(paths_.db, ReplacedDbPath(*files_, paths_)));
    RETURN_IF_ERROR(files_->SyncDirectory(paths_.member_dir));
    RETURN_IF_ERROR(files_->SyncDirectory(paths_.snap_dir));
  }

  std::string source = db.path;
  if (!log_has_entry) {
    // The db's entry is committed, so nothing that the log has from there on can be.
    source = base::JoinPath(paths_.snap_dir, wal::SnapDbFileName(db.index));
    RETURN_IF_ERROR(files_->Rename(db.path, source));
    RETURN_IF_ERROR(RecordAsSnapshot(db));
  }
  RETURN_IF_ERROR(files_->Rename(source, paths_.db));
  RETURN_IF_ERROR(files_->SyncDirectory(paths_.snap_dir));
  return log_->Close();
}

// The same steps as for a snapshot from the leader.
absl::Status OwnLog::RecordAsSnapshot(const Replacement& db) {
  const wal::SnapshotRecord record{.index = db.index,
                                   .term = db.term,
                                   .conf_state = {.voters = db.membership.Voters(),
                                                  .learners = db.membership.Learners(),
                                                  .auto_leave = false}};
  RETURN_IF_ERROR(wal::WriteSnapFile(*files_, paths_.snap_dir,
                                     {.record = record, .data = member::V2StoreOf(db.membership)}));
  RETURN_IF_ERROR(log_->SaveSnapshotRecord(record));
  if (state_.term < db.term) state_ = {.term = db.term};
  state_.commit = db.index;
  return log_->Save({}, state_, /*sync=*/true);
}

}  // namespace repair
