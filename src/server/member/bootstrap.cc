#include "member/bootstrap.h"

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/log.h"
#include "base/status.h"
#include "base/utf8.h"
#include "member/db_check.h"
#include "member/db_damage.h"
#include "member/force_new_cluster.h"
#include "member/join.h"
#include "member/lost_log.h"
#include "member/replaced_dir.h"
#include "mvcc/damage.h"
#include "wal/scan.h"
#include "wal/snap_file.h"

namespace member {
namespace {

absl::Status Failed(const std::string& text) {
  return absl::Status(absl::StatusCode::kFailedPrecondition, text);
}

// --- judging: nothing here changes a file ---

absl::Status CheckDataDirectory(base::Files& files, const std::string& data_dir,
                                std::vector<std::string>* notes) {
  const auto info = files.Stat(data_dir);
  if (!info.ok()) return absl::OkStatus();  // creating it says what is wrong
  if (!info->is_directory)
    return Failed(fmt::format("failed to list data directory {}: not a directory", data_dir));
  ASSIGN_OR_RETURN(const auto names, files.List(data_dir));
  const bool has_member = std::find(names.begin(), names.end(), "member") != names.end();
  const bool has_proxy = std::find(names.begin(), names.end(), "proxy") != names.end();
  if (has_proxy) {
    return Failed(has_member ? "invalid datadir; both member and proxy directories exist"
                             : "v2 http proxy has already been deprecated in 3.6");
  }
  for (const std::string& name : names) {
    if (name != "member" && name != "fixtures" && name != kReplacedDirName) {
      notes->push_back(fmt::format("found invalid file under data directory: {}", name));
    }
  }
  return absl::OkStatus();
}

// An interrupted restore leaves its work in or beside the data directory, and no member.
absl::Status CheckNoRestoreIsLeft(const MemberOptions& options, const DataPaths& paths) {
  if (options.join_existing || base::Exists(*options.files, paths.db)) return absl::OkStatus();
  const std::string dir = base::DirName(paths.member_dir);
  for (const std::string& work : {paths.member_dir, dir + "/", dir}) {
    if (!base::Exists(*options.files, work + ".restoring")) continue;
    return Failed(
        fmt::format("a restore into {} has not finished. Repeat it; or to start an empty cluster, "
                    "delete {}.restoring",
                    dir, work));
  }
  return absl::OkStatus();
}

absl::Status CheckSchema(const DbFacts& db, const std::string& own_version) {
  ASSIGN_OR_RETURN(const cluster::Version own, cluster::ParseVersion(own_version));
  const bool undecided = db.storage_version == cluster::kUndecidedClusterVersion;
  absl::Status fits = cluster::CheckStorageVersion(own, undecided ? "" : db.storage_version);
  if (fits.ok()) fits = CheckClusterVersion(db.membership, own_version);
  if (fits.ok()) return fits;
  return base::MakeStatus(fits.code(), "{} (db file {})", base::Message(fits), db.path);
}

// The members of a new cluster, from the options.
absl::Status BootstrapMembers(const MemberOptions& options, Bootstrapped* b) {
  const auto own = options.initial_cluster.find(options.name);
  if (own == options.initial_cluster.end()) {
    return Failed(fmt::format(
        "couldn't find local name \"{}\" in the initial cluster configuration", options.name));
  }
  std::vector<uint64_t> ids;
  for (const auto& [name, urls] : options.initial_cluster) {
    std::vector<std::string> sorted = urls;
    std::sort(sorted.begin(), sorted.end());
    const uint64_t id = base::MemberId(sorted, options.cluster_token);
    if (id == 0)
      return Failed(
          fmt::format("the peer URLs of member {} give the member id 0, which is no id", name));
    if (std::find(ids.begin(), ids.end(), id) != ids.end()) {
      return Failed("initial cluster has two members with the same peer URLs");
    }
    ids.push_back(id);
    b->bootstrap_members.push_back({.id = id, .peer_urls = std::move(sorted), .name = name});
    if (name == options.name) b->member_id = id;
  }
  std::sort(b->bootstrap_members.begin(), b->bootstrap_members.end(),
            [](const auto& x, const auto& y) { return x.id < y.id; });
  b->cluster_id = base::ClusterId(ids);
  b->is_new = b->is_founding = true;
  return absl::OkStatus();
}

// Who a member without a log is.
absl::Status JudgeFirstStart(const MemberOptions& options, peer::Transport& transport,
                             Bootstrapped* b) {
  if (options.join_existing) {
    ASSIGN_OR_RETURN(JoinedCluster joined, JoinCluster(options, transport));
    b->member_id = joined.member_id;
    b->cluster_id = joined.cluster_id;
    b->remote_members = std::move(joined.others);
  } else {
    RETURN_IF_ERROR(BootstrapMembers(options, b));
  }
  return CheckNotBootstrapped(options, b->member_id, transport);
}

// A first start that ended before the entries that add the members were durable, together with
// their state: nothing was acknowledged, and without them there would never be a voter.
absl::Status JudgeRepeatedFirstStart(const MemberOptions& options, const wal::Metadata& made_for,
                                     peer::Transport& transport, Bootstrapped* b) {
  b->notes.emplace_back("the first start did not get far enough; doing it again");
  if (options.join_existing) {
    // Who the others are is not stored; those that run tell, or make themselves known.
    b->member_id = made_for.node_id;
    b->cluster_id = made_for.cluster_id;
    auto joined = JoinCluster(options, transport);
    if (joined.ok() && joined->cluster_id == b->cluster_id) {
      b->remote_members = std::move(joined->others);
    } else {
      b->notes.push_back(
          fmt::format("the other members cannot be asked: {}", base::Message(joined.status())));
    }
  } else {
    RETURN_IF_ERROR(BootstrapMembers(options, b));
  }
  if (b->member_id != made_for.node_id || b->cluster_id != made_for.cluster_id) {
    return Failed(fmt::format(
        "the log in {} was made for member {} of cluster {}, the options "
        "describe member {} of cluster {}",
        b->paths.wal_dir, base::IdToHex(made_for.node_id), base::IdToHex(made_for.cluster_id),
        base::IdToHex(b->member_id), base::IdToHex(b->cluster_id)));
  }
  // Autopilot has seen a log, and took this start for an ordinary one.
  const absl::Status known = CheckNotBootstrapped(options, b->member_id, transport);
  return known.ok() ? known : LostLogError(base::Message(known));
}

// Stale voters count against the quorum. While there is one, they can be removed like any member.
absl::Status JudgeStaleMembers(const StoredLog& stored, std::vector<std::string>* notes) {
  ASSIGN_OR_RETURN(const std::vector<uint64_t> stale, StaleMembers(stored));
  if (stale.empty()) return absl::OkStatus();
  std::string text = fmt::format(
      "the db file {} lists members that the log in {} never had:", stored.db.path, stored.dir);
  std::vector<uint64_t> voters = stored.db.membership.Voters();
  const size_t listed = voters.size();
  for (const uint64_t id : stale) {
    text += " " + base::IdToHex(id);
    std::erase(voters, id);
  }
  if (voters.size() > listed / 2) {
    notes->push_back(text + ". Remove them with 'engramctl member remove'");
    return absl::OkStatus();
  }
  return Failed(text +
                ". A restore by etcd 3.4 leaves them there. Start the only member once with "
                "--force-new-cluster, or restore every member with 'engramutl snapshot restore'");
}

absl::Status JudgeRestart(const MemberOptions& options, StoredLog& stored,
                          peer::Transport& transport, Bootstrapped* b) {
  const wal::HardState& state = stored.recovered.state;
  b->member_id = stored.recovered.metadata.node_id;
  b->cluster_id = stored.recovered.metadata.cluster_id;
  b->start_index = stored.start.index;
  b->start_term = stored.start.term;
  // The log begins with its snapshot record, so commit is at least that, whatever state was written
  // last.
  b->hard_state = {.term = state.term,
                   .vote = state.vote,
                   .commit = std::clamp(state.commit, b->start_index, stored.last_index())};
  if (!options.force_new_cluster) {
    RETURN_IF_ERROR(JudgeStaleMembers(stored, &b->notes));
    b->entries = std::move(stored.entries);
    b->is_founding = !options.join_existing && b->start_index == 0 && !b->entries.empty() &&
                     b->entries.back().term == 1;
    const cluster::Member* self = stored.db.membership.Find(b->member_id);
    if (self == nullptr || stored.db.membership.members.size() == 1) return absl::OkStatus();
    // A restore forgets votes and entries, like a wipe, and may give the member its old id.
    if (b->start_term == 1 && b->entries.empty() && self->client_urls.empty()) {
      b->is_founding = true;
      RETURN_IF_ERROR(CheckNotRestoredAlone(options, stored.db.membership, b->member_id,
                                            b->cluster_id, transport));
    }
    return CheckNotRunningElsewhere(options, *self, b->cluster_id, transport);
  }

  ASSIGN_OR_RETURN(b->forced, ForceNewCluster(options, stored));
  b->entries = std::move(stored.entries);
  for (const raft::Entry& entry : *b->forced) {
    b->entries.resize(entry.index - b->start_index - 1);
    b->entries.push_back(entry);
  }
  b->hard_state.term = std::max<uint64_t>(state.term, 1);
  b->hard_state.commit = b->start_index + b->entries.size();
  return absl::OkStatus();
}

// Returns the db that the member will run on.
absl::StatusOr<DbFacts> Judge(const MemberOptions& options, const DbFacts& own_db,
                              peer::Transport& transport, Bootstrapped* b) {
  if (!options.force_new_cluster) {
    RETURN_IF_ERROR(CheckLogNotLost(options));
    RETURN_IF_ERROR(CheckNoOtherHistory(options));
  }
  ASSIGN_OR_RETURN(const bool has_log, wal::HasLog(*options.files, b->paths.wal_dir));
  if (!has_log) {
    // A db that was in use is worth nothing without its log, and a new log would never reach it.
    if (own_db.index > 0) {
      return Failed(fmt::format(
          "the db file {} holds raft entries up to {}, but there is no log in {}: put the log "
          "back, or correct --wal-dir. {}",
          own_db.path, own_db.index, b->paths.wal_dir, kDamagedLogAdvice));
    }
    if (base::Exists(*options.files, own_db.path))
      b->notes.emplace_back("a db file is there, but no log");
    RETURN_IF_ERROR(CheckSchema(own_db, options.version));
    RETURN_IF_ERROR(JudgeFirstStart(options, transport, b));
    return own_db;
  }

  ASSIGN_OR_RETURN(StoredLog stored, ReadStoredLog(options, own_db));
  b->notes.insert(b->notes.end(), stored.warnings.begin(), stored.warnings.end());
  RETURN_IF_ERROR(CheckSchema(stored.db, options.version));
  if (const auto version = cluster::ParseVersion(stored.db.membership.cluster_version);
      version.ok() && version->major == 3 && version->minor > 0 && version->minor < 6) {
    b->notes.emplace_back(
        "this cluster runs etcd 3.5 or older, from which a direct move is not supported; upgrade "
        "all members to etcd 3.6 first");
  }
  if (stored.recovered.state.empty() && stored.start.index == 0 && stored.db.index == 0) {
    RETURN_IF_ERROR(JudgeRepeatedFirstStart(options, stored.recovered.metadata, transport, b));
  } else {
    RETURN_IF_ERROR(JudgeRestart(options, stored, transport, b));
  }
  b->log = std::move(stored.log);
  b->torn_tail = std::move(stored.recovered.torn_tail);
  return std::move(stored.db);
}

// --- opening ---

absl::Status MakeDirectories(const MemberOptions& options, const DataPaths& paths) {
  base::Files& files = *options.files;
  for (const std::string* dir : {&options.data_dir, &paths.member_dir, &paths.snap_dir})
    RETURN_IF_ERROR(base::MakeDirectoriesDurably(files, *dir, 0700));
  // A write probe: a read-only file system should fail here, with the directory's name, and not in
  // the middle of something.
  const std::string probe = base::JoinPath(paths.member_dir, ".touch");
  RETURN_IF_ERROR(files.Open(probe, {.write = true, .create = true, .truncate = true}).status());
  return files.Remove(probe);
}

absl::Status CreateLog(const MemberOptions& options, Bootstrapped* b) {
  base::Files& files = *options.files;
  if (!options.wal_dir.empty())
    RETURN_IF_ERROR(base::MakeDirectoriesDurably(files, base::DirName(options.wal_dir), 0700));
  // A start that was killed may have made them and not got to their syncs.
  RETURN_IF_ERROR(files.SyncDirectory(options.data_dir));
  RETURN_IF_ERROR(files.SyncDirectory(b->paths.member_dir));
  // What is above may belong to somebody else, or be another file system: then the data directory
  // is not of our making, and its name is safe.
  files.SyncDirectory(base::DirName(options.data_dir)).IgnoreError();
  ASSIGN_OR_RETURN(b->log, wal::Log::Create(files, b->paths.wal_dir,
                                            {.node_id = b->member_id, .cluster_id = b->cluster_id},
                                            LogOptionsOf(options)));
  return absl::OkStatus();
}

absl::Status OpenBackend(const MemberOptions& options, mvcc::BackendOptions backend_options,
                         const DbFacts& db, Bootstrapped* b) {
  backend_options.files = options.files;
  backend_options.clock = options.clock;
  backend_options.random = options.random;
  backend_options.path = b->paths.db;
  backend_options.checksums_path = mvcc::ChecksumFileOf(b->paths.db);
  mvcc::IndexFileOptions& index_file = backend_options.index_file;
  index_file.path = mvcc::IndexFileOf(b->paths.db);
  index_file.audit_bytes_max = options.audit_bytes_max.value_or(index_file.audit_bytes_max);
  // Once the other members are removed, none can repair this db.
  if (options.force_new_cluster) index_file.audit_bytes_max = UINT64_MAX;
  index_file.step_bytes = options.index_step_bytes.value_or(index_file.step_bytes);
  ASSIGN_OR_RETURN(b->backend, mvcc::Backend::Open(std::move(backend_options)));
  if (db.path != b->paths.db) RETURN_IF_ERROR(b->backend->ReplaceFile(db.path));
  if (b->backend->consistent_index() != db.index) {
    return Failed(
        fmt::format("another process changed {} during this start; start again", b->paths.db));
  }
  // Earlier releases stored it here, where etcd refuses it too.
  if (db.storage_version == cluster::kUndecidedClusterVersion)
    b->backend->Delete(mvcc::Bucket::kMeta, "storageVersion");
  return absl::OkStatus();
}

absl::Status SaveForcedEntries(const Bootstrapped& b, wal::Log& log) {
  std::vector<wal::EntryView> views;
  views.reserve(b.forced->size());
  for (const raft::Entry& entry : *b.forced) {
    views.push_back({.term = entry.term,
                     .index = entry.index,
                     .type = static_cast<uint32_t>(entry.type),
                     .data = entry.data.view()});
  }
  const raft::HardState& state = b.hard_state;
  RETURN_IF_ERROR(log.Save(
      views, wal::HardState{.term = state.term, .vote = state.vote, .commit = state.commit},
      /*sync=*/true));
  LOG_WARN(fmt::format("forcing a new cluster: {} entries appended", views.size()));
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<Bootstrapped> Bootstrap(const MemberOptions& options,
                                       mvcc::BackendOptions backend_options,
                                       peer::Transport& transport) {
  // These are published through the log, as strings of a protobuf message.
  if (!base::IsUtf8(options.name) ||
      !std::all_of(options.client_urls.begin(), options.client_urls.end(), base::IsUtf8)) {
    return Failed("--name and --advertise-client-urls must be valid UTF-8");
  }
  Bootstrapped b{.paths = PathsOf(options)};
  RETURN_IF_ERROR(CheckDataDirectory(*options.files, options.data_dir, &b.notes));
  RETURN_IF_ERROR(CheckNoRestoreIsLeft(options, b.paths));
  // First of all, for this waits for the lock. Whoever has it may be in the midst of making what is
  // looked at below.
  const absl::StatusOr<DbFacts> own_db = ReadDbFacts(options, b.paths.db, [&backend_options] {
    if (backend_options.on_lock_wait) backend_options.on_lock_wait();
  });
  const absl::StatusOr<DbFacts> judged =
      own_db.ok() ? Judge(options, *own_db, transport, &b) : WithDbAdvice(own_db.status());
  if (!judged.ok()) {
    // The facts were not verified, so damage may pass for another fault.
    if (!IsLostLog(judged.status())) RETURN_IF_ERROR(FindDbDamage(options));
    return judged.status();
  }
  const DbFacts& db = *judged;

  RETURN_IF_ERROR(MakeDirectories(options, b.paths));
  RETURN_IF_ERROR(WithDbAdvice(OpenBackend(options, std::move(backend_options), db, &b)));
  if (b.log == nullptr) RETURN_IF_ERROR(CreateLog(options, &b));
  b.membership = db.membership;
  b.conf_state = {.voters = b.membership.Voters(), .learners = b.membership.Learners()};
  // Entries at or below the consistent index are not applied again, so raft must begin with the
  // configuration that the forced ones lead to.
  if (b.forced.has_value()) b.conf_state = {.voters = {b.member_id}};
  return b;
}

absl::Status FinishBootstrap(const MemberOptions& options, const Bootstrapped& b, wal::Log& log) {
  ASSIGN_OR_RETURN(const auto removed, wal::RemoveScratchFiles(*options.files, b.paths.snap_dir));
  for (const std::string& name : removed) LOG_WARN("removed leftover file " + name);
  RETURN_IF_ERROR(log.Resume());
  if (const std::optional<wal::TornTail>& torn = b.torn_tail; torn.has_value()) {
    LOG_WARN(fmt::format(
        "the log ended in an incomplete record: cut {} bytes off {} at offset {}, kept {}",
        torn->cut_bytes, torn->path, torn->offset, torn->broken_path));
  }
  if (b.forced.has_value()) {
    RETURN_IF_ERROR(SaveForcedEntries(b, log));
    RETURN_IF_ERROR(ForgetLostLog(options));
  }
  return ForgetOtherHistory(options);  // only a new or forced log gets here with that marker
}

}  // namespace member
