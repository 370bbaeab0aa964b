#include "replace/own_data.h"

#include "base/status.h"
#include "base/time_text.h"
#include "member/db_facts.h"
#include "member/lost_log.h"
#include "member/stored_log.h"
#include "wal/scan.h"

namespace replace {
namespace {

// Returns whether the log is intact and has no raft snapshot, like that of a new cluster.
bool ReadOwnLog(base::Files& files, const std::string& wal_dir,
                const absl::StatusOr<member::DbFacts>& db, OwnData* data) {
  std::optional<wal::Metadata> metadata;
  bool is_new = false;
  if (const auto scan = wal::ValidSnapshotRecords(files, wal_dir); scan.ok()) {
    if (scan->has_metadata) metadata = scan->metadata;
    is_new = scan->snapshots.empty() || scan->snapshots.back().index == 0;
    // Only a restore writes a snapshot from before the first leader's term.
    data->restored = !scan->snapshots.empty() && scan->snapshots.back().term == 1 && db.ok() &&
                     db->index > 0 && (db->term <= 1 || db->membership.Voters().size() == 1);
  } else if (const auto report = wal::Verify(files, wal_dir, {}); report.ok()) {
    metadata = report->metadata;
  }
  if (metadata.has_value()) {
    data->member_id = metadata->node_id;
    data->cluster_id = metadata->cluster_id;
  }
  return is_new;
}

// A member that joins replays the time when the founder was the only voter.
bool IsOnlyVoter(const member::MemberOptions& options, uint64_t id,
                 const cluster::Membership::View& membership) {
  const std::vector<uint64_t> voters = membership.Voters();
  if (voters.size() != 1) return false;
  return id != 0 ? voters.front() == id : membership.Find(voters.front())->name == options.name;
}

bool IsWalFile(std::string_view name) {
  return name.find(".wal") != std::string_view::npos || name == "0.tmp" || name == "1.tmp";
}

std::string UnusedPath(const member::MemberOptions& options, const std::string& dir,
                       std::string_view prefix) {
  const std::string stem =
      base::JoinPath(dir, fmt::format("{}-{}", prefix, base::CompactUtc(options.clock->Wall())));
  std::string path = stem;
  for (int i = 2; base::Exists(*options.files, path); ++i) path = fmt::format("{}-{}", stem, i);
  return path;
}

// File by file, since the directory may be the top of a file system, and hold other files.
absl::Status MoveWalAside(const member::MemberOptions& options, std::vector<std::string>* moved) {
  base::Files& files = *options.files;
  if (!base::Exists(files, options.wal_dir)) return absl::OkStatus();
  const std::string aside = UnusedPath(options, options.wal_dir, "replaced");
  ASSIGN_OR_RETURN(const std::vector<std::string> names, files.List(options.wal_dir));
  for (const std::string& name : names) {
    if (!IsWalFile(name)) continue;
    if (moved->empty()) {
      RETURN_IF_ERROR(base::MakeDirectoriesDurably(files, aside, 0700));
      moved->push_back(aside);
    }
    RETURN_IF_ERROR(
        files.Rename(base::JoinPath(options.wal_dir, name), base::JoinPath(aside, name)));
  }
  if (!moved->empty()) RETURN_IF_ERROR(files.SyncDirectory(aside));
  return files.SyncDirectory(options.wal_dir);
}

}  // namespace

std::optional<OwnData> InspectOwnData(const member::MemberOptions& options,
                                      std::optional<Cause> found,
                                      std::set<std::string>* peer_urls) {
  const member::DataPaths paths = member::PathsOf(options);
  if (!found.has_value() && !member::CheckLogNotLost(options).ok()) found = Cause::kLostLog;
  // A start reports the errors that say nothing about the data.
  if (!found.has_value() && wal::HasLog(*options.files, paths.wal_dir).value_or(true))
    return std::nullopt;
  const absl::StatusOr<member::DbFacts> db = member::ReadDbFacts(options, paths.db, [] {});
  if (!found.has_value() && !db.ok() && !absl::IsDataLoss(db.status())) return std::nullopt;

  const bool was_used = !db.ok() || db->index > 0;
  OwnData data{.cause = found.value_or(was_used ? Cause::kDamaged : Cause::kEmpty),
               .has_files = found.has_value() || was_used || db->has_data};
  const bool is_new = found.has_value() && ReadOwnLog(*options.files, paths.wal_dir, db, &data);
  if (!db.ok()) return data;
  data.index = db->index;
  data.term = db->term;
  data.ran_alone = IsOnlyVoter(options, data.member_id, db->membership) &&
                   (data.cause != Cause::kLostLog || !is_new);
  for (const auto& [id, member] : db->membership.members) {
    if (id != data.member_id) peer_urls->insert(member.peer_urls.begin(), member.peer_urls.end());
  }
  return data;
}

absl::StatusOr<std::vector<std::string>> MoveAside(const member::MemberOptions& options) {
  base::Files& files = *options.files;
  std::vector<std::string> moved;
  // The WAL first: what is left must not look like a member that can start.
  if (!options.wal_dir.empty()) RETURN_IF_ERROR(MoveWalAside(options, &moved));
  const std::string member_dir = member::PathsOf(options).member_dir;
  if (!base::Exists(files, member_dir)) return moved;
  const std::string folder = ReplacedDir(options.data_dir);
  RETURN_IF_ERROR(base::MakeDirectoriesDurably(files, folder, 0700));
  moved.push_back(UnusedPath(options, folder, "member"));
  RETURN_IF_ERROR(files.Rename(member_dir, moved.back()));
  RETURN_IF_ERROR(files.SyncDirectory(folder));
  RETURN_IF_ERROR(files.SyncDirectory(options.data_dir));
  return moved;
}

}  // namespace replace
