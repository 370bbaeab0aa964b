#include "member/bootstrap.h"

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/status.h"
#include "base/utf8.h"
#include "member/db_check.h"
#include "member/join.h"
#include "raft/codec.h"
#include "wal/scan.h"
#include "wal/snap_file.h"
#include "wal/v2_store.h"

namespace member {
namespace {

using mvcc::Bucket;

wal::LogOptions LogOptionsOf(const MemberOptions& options) {
  wal::LogOptions log;
  if (options.wal_segment_bytes > 0) log.segment_bytes = options.wal_segment_bytes;
  return log;
}

absl::Status Failed(const std::string& text) {
  return absl::Status(absl::StatusCode::kFailedPrecondition, text);
}

absl::Status PrepareDirectories(base::Files& files, const DataPaths& paths,
                                const std::string& data_dir, std::vector<std::string>* notes) {
  if (const auto info = files.Stat(data_dir); info.ok() && !info->is_directory) {
    return Failed(fmt::format("failed to list data directory {}: not a directory", data_dir));
  }
  RETURN_IF_ERROR(base::MakeDirectoriesDurably(files, data_dir, 0700));
  ASSIGN_OR_RETURN(const auto names, files.List(data_dir));
  const bool has_member = std::find(names.begin(), names.end(), "member") != names.end();
  const bool has_proxy = std::find(names.begin(), names.end(), "proxy") != names.end();
  if (has_proxy) {
    return Failed(has_member ? "invalid datadir; both member and proxy directories exist"
                             : "v2 http proxy has already been deprecated in 3.6");
  }
  for (const std::string& name : names) {
    if (name != "member" && name != "fixtures") {
      notes->push_back(fmt::format("found invalid file under data directory: {}", name));
    }
  }
  RETURN_IF_ERROR(base::MakeDirectoriesDurably(files, paths.member_dir, 0700));
  RETURN_IF_ERROR(base::MakeDirectoriesDurably(files, paths.snap_dir, 0700));
  // A write probe: a read-only file system should fail here, with the directory's name, and not in
  // the middle of something.
  const std::string probe = base::JoinPath(paths.member_dir, ".touch");
  {
    ASSIGN_OR_RETURN(const auto file,
                     files.Open(probe, {.write = true, .create = true, .truncate = true}));
  }
  return files.Remove(probe);
}

absl::Status CheckSchema(mvcc::Backend& backend, const cluster::Membership::View& membership,
                         const std::string& own_version) {
  ASSIGN_OR_RETURN(const cluster::Version own, cluster::ParseVersion(own_version));
  const mvcc::ViewPtr view = backend.View();
  ASSIGN_OR_RETURN(auto storage, view->Get(Bucket::kMeta, "storageVersion"));
  if (storage == cluster::kUndecidedClusterVersion) {
    // Earlier releases stored it here, where etcd refuses it too.
    backend.Delete(Bucket::kMeta, "storageVersion");
    storage.reset();
  }
  RETURN_IF_ERROR(cluster::CheckStorageVersion(own, storage.value_or("")));
  return CheckClusterVersion(membership, own_version);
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
  b->is_new = true;
  return absl::OkStatus();
}

absl::Status StartNew(const MemberOptions& options, peer::Transport& transport, Bootstrapped* b) {
  if (options.join_existing) {
    ASSIGN_OR_RETURN(JoinedCluster joined, JoinCluster(options, transport));
    b->member_id = joined.member_id;
    b->cluster_id = joined.cluster_id;
    b->remote_members = std::move(joined.others);
  } else {
    RETURN_IF_ERROR(BootstrapMembers(options, b));
    RETURN_IF_ERROR(CheckNotBootstrapped(options, b->member_id, transport));
  }
  ASSIGN_OR_RETURN(b->log, wal::Log::Create(*options.files, b->paths.wal_dir,
                                            {.node_id = b->member_id, .cluster_id = b->cluster_id},
                                            LogOptionsOf(options)));
  return absl::OkStatus();
}

// A db that lies before the snapshot the log begins with cannot be completed from the log; a
// received database may stand beside it.
absl::Status RecoverSnapshotDb(const MemberOptions& options, const wal::SnapshotRecord& start,
                               Bootstrapped* b) {
  if (start.index <= b->backend->consistent_index()) return absl::OkStatus();
  const std::string received = base::JoinPath(b->paths.snap_dir, wal::SnapDbFileName(start.index));
  if (!base::Exists(*options.files, received)) {
    return absl::DataLossError(fmt::format(
        "failed to recover v3 backend from snapshot: failed to find database snapshot file "
        "(snap: snapshot file doesn't exist); {} holds raft entries up to {}, the log begins "
        "after {}. {}",
        b->paths.db, b->backend->consistent_index(), start.index, kWrongDbAdvice));
  }
  return b->backend->ReplaceFile(received);
}

// --force-new-cluster: every other member is removed by entries of this member's own. The log is
// kept to its end, as it would be if this member had been elected: how much of it is committed is
// recorded a little late, and what was acknowledged may lie behind that.
absl::Status ForceNewCluster(const MemberOptions& options, Bootstrapped* b) {
  uint64_t index = b->entries.empty() ? b->start_index : b->entries.back().index;
  const uint64_t term = std::max<uint64_t>(b->hard_state.term, 1);

  // The members as of the last entry: those of the db, and what the log adds to them.
  cluster::Membership membership;
  membership.Reset(b->membership);
  for (const raft::Entry& entry : b->entries) {
    if (entry.type != raft::EntryType::kConfChange || entry.index <= b->backend->consistent_index())
      continue;
    ASSIGN_OR_RETURN(const raft::ConfChange change, raft::DecodeConfChange(entry.data.view()));
    if (change.type == raft::ConfChangeType::kRemoveNode) {
      membership.Remove(change.node_id);
    } else if (change.type != raft::ConfChangeType::kUpdateNode) {
      membership.Add({.id = change.node_id,
                      .is_learner = change.type == raft::ConfChangeType::kAddLearnerNode});
    }
  }
  std::vector<wal::Entry> added;
  const auto append = [&](const raft::ConfChange& change) {
    raft::Entry entry{.term = term, .index = ++index, .type = raft::EntryType::kConfChange};
    std::string data;
    raft::EncodeConfChange(change, &data);
    added.push_back({.term = term, .index = index, .type = 1, .data = data});
    entry.data = raft::Buffer::Own(std::move(data));
    b->entries.push_back(std::move(entry));
  };
  const auto view = membership.view();
  if (view->removed.contains(b->member_id)) {
    return Failed(
        fmt::format("--force-new-cluster: member {} was removed from its cluster, and its id "
                    "cannot return; use another member's data "
                    "directory, or restore {} with 'engramutl snapshot restore --skip-hash-check'",
                    base::IdToHex(b->member_id), b->paths.db));
  }
  const cluster::Member* const own = view->Find(b->member_id);
  if (own != nullptr && own->is_learner) {
    // It could neither lead nor serve, and a later start would find a cluster without voters.
    append({.type = raft::ConfChangeType::kAddNode,
            .node_id = b->member_id,
            .context = cluster::EncodeChangeContext(
                {.member = {.id = b->member_id}, .is_promote = true})});
  } else if (own == nullptr) {
    const cluster::Member self{.id = b->member_id, .peer_urls = options.peer_urls};
    append({.type = raft::ConfChangeType::kAddNode,
            .node_id = b->member_id,
            .context = cluster::EncodeChangeContext({.member = self})});
  }
  for (const auto& [id, member] : view->members) {
    if (id != b->member_id) append({.type = raft::ConfChangeType::kRemoveNode, .node_id = id});
  }
  b->hard_state.term = term;
  b->hard_state.commit = index;
  // Entries at or below the consistent index are not applied again, so raft must begin with the
  // configuration they lead to: this member alone votes.
  b->conf_state = raft::ConfState{.voters = {b->member_id}};
  std::vector<wal::EntryView> views;
  for (const wal::Entry& entry : added) views.push_back(entry.view());
  RETURN_IF_ERROR(
      b->log->Save(views, wal::HardState{.term = term, .vote = b->hard_state.vote, .commit = index},
                   /*sync=*/true));
  b->notes.push_back(
      fmt::format("forcing a new cluster: {} membership changes appended", added.size()));
  return absl::OkStatus();
}

// A received snapshot replaces the log, but the WAL still holds the entries that were in it. Terms
// never decrease along a log, so entries that end in an older term than the snapshot's are those.
void DropEntriesReplacedBySnapshot(Bootstrapped* b) {
  if (!b->entries.empty() && b->entries.back().term < b->start_term) b->entries.clear();
}

absl::Status StartExisting(const MemberOptions& options, peer::Transport& transport,
                           Bootstrapped* b) {
  ASSIGN_OR_RETURN(const wal::SnapshotScan scan,
                   wal::ValidSnapshotRecords(*options.files, b->paths.wal_dir));
  const wal::SnapshotRecord start = scan.snapshots.back();
  RETURN_IF_ERROR(RecoverSnapshotDb(options, start, b));
  ASSIGN_OR_RETURN(auto opened,
                   wal::Log::Open(*options.files, b->paths.wal_dir, start, LogOptionsOf(options)));
  b->log = std::move(opened.log);
  wal::Recovered& r = opened.recovered;
  if (r.torn_tail) {
    b->notes.push_back(fmt::format(
        "the log ended in an incomplete record: cut {} bytes off {} at offset {}, kept {}",
        r.torn_tail->cut_bytes, r.torn_tail->path, r.torn_tail->offset, r.torn_tail->broken_path));
  }
  if (r.state.empty() && start.index == 0 && b->backend->consistent_index() == 0) {
    // A first start that ended before the entries that add the members were durable, together with
    // their state: nothing was acknowledged, and without them there would never be a voter.
    b->notes.push_back("the first start did not get far enough; doing it again");
    if (options.join_existing) {
      // Nothing of the cluster's log has come yet. Who the others are is not stored; those that run
      // tell, or make themselves known.
      b->member_id = r.metadata.node_id;
      b->cluster_id = r.metadata.cluster_id;
      auto joined = JoinCluster(options, transport);
      if (joined.ok() && joined->cluster_id == b->cluster_id) {
        b->remote_members = std::move(joined->others);
      } else {
        b->notes.push_back(
            fmt::format("the other members cannot be asked: {}", base::Message(joined.status())));
      }
      return absl::OkStatus();
    }
    RETURN_IF_ERROR(BootstrapMembers(options, b));
    if (b->member_id == r.metadata.node_id && b->cluster_id == r.metadata.cluster_id)
      return absl::OkStatus();
    return Failed(fmt::format(
        "the log in {} was made for member {} of cluster {}, the options "
        "describe member {} of cluster {}",
        b->paths.wal_dir, base::IdToHex(r.metadata.node_id), base::IdToHex(r.metadata.cluster_id),
        base::IdToHex(b->member_id), base::IdToHex(b->cluster_id)));
  }
  b->member_id = r.metadata.node_id;
  b->cluster_id = r.metadata.cluster_id;
  b->hard_state = {.term = r.state.term, .vote = r.state.vote, .commit = r.state.commit};
  b->start_index = start.index;
  b->start_term = start.term;
  b->entries.reserve(r.entries.size());
  for (wal::Entry& entry : r.entries) {
    b->entries.push_back({.term = entry.term,
                          .index = entry.index,
                          .type = static_cast<raft::EntryType>(entry.type),
                          .data = raft::Buffer::Own(std::move(entry.data))});
  }
  DropEntriesReplacedBySnapshot(b);
  RETURN_IF_ERROR(CheckDbMatchesLog(*b, start));
  const uint64_t last = start.index + b->entries.size();
  // The log begins with its snapshot record, so commit is at least that, whatever state was written
  // last.
  b->hard_state.commit = std::clamp(b->hard_state.commit, start.index, last);
  return absl::OkStatus();
}

}  // namespace

template <typename Source>
absl::StatusOr<cluster::Membership::View> LoadMembership(const Source& source,
                                                         const std::string& path) {
  cluster::Membership::View result;
  absl::Status bad;
  RETURN_IF_ERROR(
      source.ForEach(Bucket::kMembers, [&](std::string_view key, std::string_view value) {
        auto member = cluster::DecodeMember(value);
        uint64_t id = 0;
        if (!member.ok() || !base::ParseHexId(key, &id) || id != member->id) {
          bad = base::MakeStatus(absl::StatusCode::kDataLoss,
                                 "db file {}: bucket members: key {} holds no member of that id",
                                 path, base::ToHex(key));
          return false;
        }
        result.members[id] = *std::move(member);
        return true;
      }));
  RETURN_IF_ERROR(bad);
  RETURN_IF_ERROR(
      source.ForEach(Bucket::kMembersRemoved, [&](std::string_view key, std::string_view) {
        uint64_t id = 0;
        if (!base::ParseHexId(key, &id)) {
          bad = base::MakeStatus(absl::StatusCode::kDataLoss,
                                 "db file {}: bucket members_removed: key {} is no id", path,
                                 base::ToHex(key));
          return false;
        }
        result.removed.insert(id);
        return true;
      }));
  RETURN_IF_ERROR(bad);
  RETURN_IF_ERROR(
      source.ForEach(Bucket::kCluster, [&](std::string_view key, std::string_view value) {
        if (key == "clusterVersion") result.cluster_version = value;
        return true;
      }));
  return result;
}
template absl::StatusOr<cluster::Membership::View> LoadMembership(const mvcc::ReadView&,
                                                                  const std::string&);
template absl::StatusOr<cluster::Membership::View> LoadMembership(const mvcc::BackendImage&,
                                                                  const std::string&);

std::string V2StoreOf(const cluster::Membership::View& view) {
  wal::V2Membership v2{.removed_members = {view.removed.begin(), view.removed.end()},
                       .cluster_version = view.cluster_version};
  for (const auto& [id, member] : view.members) {
    v2.members.push_back({.id = id,
                          .peer_urls = member.peer_urls,
                          .is_learner = member.is_learner,
                          .name = member.name,
                          .client_urls = member.client_urls});
  }
  return wal::EncodeV2Store(v2);
}

absl::Status CheckClusterVersion(const cluster::Membership::View& membership,
                                 const std::string& own_version) {
  if (membership.cluster_version.empty()) return absl::OkStatus();
  ASSIGN_OR_RETURN(const cluster::Version own, cluster::ParseVersion(own_version));
  ASSIGN_OR_RETURN(const cluster::Version cluster,
                   cluster::ParseVersion(membership.cluster_version));
  if (std::pair(own.major, own.minor) >= std::pair(cluster.major, cluster.minor))
    return absl::OkStatus();
  return Failed(fmt::format(
      "invalid downgrade; server version is lower than determined cluster version: {} < {}",
      own_version, membership.cluster_version));
}

DataPaths PathsOf(const MemberOptions& options) {
  DataPaths paths;
  paths.member_dir = base::JoinPath(options.data_dir, "member");
  paths.snap_dir = base::JoinPath(paths.member_dir, "snap");
  paths.wal_dir =
      options.wal_dir.empty() ? base::JoinPath(paths.member_dir, "wal") : options.wal_dir;
  paths.db = base::JoinPath(paths.snap_dir, "db");
  return paths;
}

absl::StatusOr<Bootstrapped> Bootstrap(const MemberOptions& options,
                                       mvcc::BackendOptions backend_options,
                                       peer::Transport& transport) {
  Bootstrapped b;
  base::Files& files = *options.files;
  b.paths = PathsOf(options);
  // These are published through the log, as strings of a protobuf message.
  if (!base::IsUtf8(options.name) ||
      !std::all_of(options.client_urls.begin(), options.client_urls.end(), base::IsUtf8)) {
    return Failed("--name and --advertise-client-urls must be valid UTF-8");
  }
  RETURN_IF_ERROR(PrepareDirectories(files, b.paths, options.data_dir, &b.notes));
  backend_options.files = options.files;
  backend_options.clock = options.clock;
  backend_options.random = options.random;
  backend_options.path = b.paths.db;
  // First of all, for this waits for the lock. Whoever has it may be in the midst of making what is
  // looked at below.
  const bool had_db = base::Exists(files, b.paths.db);
  ASSIGN_OR_RETURN(b.backend, mvcc::Backend::Open(std::move(backend_options)));
  ASSIGN_OR_RETURN(const auto removed, wal::RemoveScratchFiles(files, b.paths.snap_dir));
  for (const std::string& name : removed) b.notes.push_back("removed leftover file " + name);
  ASSIGN_OR_RETURN(const bool has_log, wal::HasLog(files, b.paths.wal_dir));
  if (!has_log) {
    // A db that was in use is worth nothing without its log, and a new log would never reach it.
    if (had_db) b.notes.push_back("a db file is there, but no log");
    if (!options.wal_dir.empty()) {
      RETURN_IF_ERROR(base::MakeDirectoriesDurably(files, base::DirName(options.wal_dir), 0700));
    }
    // A start that was killed may have made them and not got to their syncs.
    RETURN_IF_ERROR(files.SyncDirectory(options.data_dir));
    RETURN_IF_ERROR(files.SyncDirectory(b.paths.member_dir));
    // What is above may belong to somebody else, or be another file system: then the data directory
    // is not of our making, and its name is safe.
    files.SyncDirectory(base::DirName(options.data_dir)).IgnoreError();
  }
  if (has_log) {
    RETURN_IF_ERROR(StartExisting(options, transport, &b));
  } else if (b.backend->consistent_index() > 0) {
    return Failed(
        fmt::format("the db file {} holds raft entries up to {}, but there is no log in {}: put "
                    "the log back, or restore "
                    "a snapshot",
                    b.paths.db, b.backend->consistent_index(), b.paths.wal_dir));
  } else {
    RETURN_IF_ERROR(StartNew(options, transport, &b));
  }
  ASSIGN_OR_RETURN(b.membership, LoadMembership(*b.backend->View(), b.paths.db));
  RETURN_IF_ERROR(CheckSchema(*b.backend, b.membership, options.version));
  b.conf_state = {.voters = b.membership.Voters(), .learners = b.membership.Learners()};
  if (!has_log || b.is_new) return b;

  const cluster::Member* self = b.membership.Find(b.member_id);
  if (options.force_new_cluster) {
    RETURN_IF_ERROR(ForceNewCluster(options, &b));
  } else if (self != nullptr && b.membership.members.size() > 1) {
    RETURN_IF_ERROR(CheckNotRunningElsewhere(options, *self, b.cluster_id, transport));
  }
  return b;
}

}  // namespace member
