#include "recover/stage.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <tuple>
#include <vector>

#include "base/sha256.h"
#include "base/status.h"
#include "recover/inspect.h"
#include "recover/quota.h"
#include "recover/rows.h"
#include "recover/scripts.h"
#include "restore/database.h"
#include "snapshot/check.h"
#include "snapshot/replay.h"
#include "text/format.h"

namespace recover {
namespace {

constexpr int64_t kSurvivorMargin = 1'000'000;
constexpr size_t kCopyBlockBytes = size_t{1} << 20;

// Users and leases change without a revision.
struct DbPosition {
  int64_t revision = 0;
  uint64_t raft_index = 0;
  friend auto operator<=>(const DbPosition&, const DbPosition&) = default;
};

struct Survivor {
  DbPosition position;
  bool restored = false;      // it has none of the backed-up members' ids
  std::optional<LogEnd> log;  // not set: its WAL is not used
  std::set<uint64_t> voters;  // as its db lists them
  bool votes = false;
};

// A leader that was deposed may have a longer log than its successor, but not what that one wrote.
bool IsNewer(const Survivor& one, const Survivor& other) {
  if (!one.log || !other.log || one.log->cluster_id != other.log->cluster_id)
    return one.position > other.position;
  return std::tie(one.log->term, one.log->index) > std::tie(other.log->term, other.log->index);
}

// Before anything is written to it, which would drop its checksums.
absl::Status CheckSurvivorsPages(const Fleet& fleet, const std::string& path) {
  ASSIGN_OR_RETURN(const snapshot::CheckResult checked,
                   snapshot::Check(fleet.files(), fleet.clock(), path));
  if (checked.findings.empty()) return absl::OkStatus();
  std::string_view finding = checked.findings.front();
  if (finding.starts_with(path + ": ")) finding.remove_prefix(path.size() + 2);
  return base::MakeStatus(absl::StatusCode::kDataLoss, "it is damaged: {}", finding);
}

// Errors say why it is not used.
absl::StatusOr<Survivor> CheckSurvivor(const Fleet& fleet, const Observations& seen,
                                       const Plan& plan, const Seat& own, const std::string& path) {
  int64_t revision = 0;
  {
    ASSIGN_OR_RETURN(const auto db, snapshot::Replay::Open(fleet.files(), fleet.clock(), path));
    RETURN_IF_ERROR(db->Finish());
    revision = db->bounds().revision;
  }
  ASSIGN_OR_RETURN(const restore::DbFacts facts,
                   restore::ReadDbFacts(fleet.files(), fleet.clock(), path));
  std::vector<catalog::Member> listed;
  for (const cluster::Member& one : facts.members) {
    if (!one.is_learner) listed.push_back({.id = one.id, .peer_urls = one.peer_urls});
  }
  const auto is_known = [&](const catalog::Member& one) {
    const auto is_it = [&](const Seat& seat) { return SameUrls(seat.peer_urls, one.peer_urls); };
    return std::ranges::any_of(plan.journal.seats, is_it) ||
           std::ranges::any_of(plan.journal.retired, is_it);
  };
  const auto known = static_cast<size_t>(std::ranges::count_if(listed, is_known));
  // A db has no cluster id, so new ids count only at the old addresses, and not after a restore.
  const Roster roster = RosterOf(seen, {});
  const bool succeeds = roster.cluster_id == seen.known.cluster_id && 2 * known > listed.size() &&
                        MayBeSuccessors(seen.known, listed, revision);
  if (!succeeds && !roster.Counts(seen.known, listed)) {
    return absl::FailedPreconditionError("it is of another cluster");
  }
  // Members that nobody has stopped must not be able to form a quorum.
  if (2 * known < listed.size()) {
    return absl::AlreadyExistsError(
        "its data lists a majority of members that this plan does not know (split-brain risk)");
  }
  // After its replacement, a member's db lists it under a new id.
  for (const catalog::Member& one : listed) {
    if (SameUrls(one.peer_urls, own.peer_urls) &&
        std::ranges::count(plan.journal.outvoted, one.id) > 0) {
      return absl::FailedPreconditionError("it differed from the majority's");
    }
  }
  const auto is_backed_up = [&](const catalog::Member& one) {
    return std::ranges::count(seen.known.members, one.id, &catalog::Member::id) > 0;
  };
  Survivor survivor{.position = {revision, facts.applied_index},
                    .restored = std::ranges::none_of(listed, is_backed_up)};
  for (const catalog::Member& one : listed) {
    survivor.voters.insert(one.id);
    survivor.votes = survivor.votes || SameUrls(one.peer_urls, own.peer_urls);
  }
  return survivor;
}

// A write was acknowledged once a quorum had it in their logs. That says nothing while the voters
// were changing, or if the backups know of other voters.
bool MeetEveryQuorum(std::vector<Survivor> survivors, const std::vector<uint64_t>& voter_ids) {
  const std::set<uint64_t> voters(voter_ids.begin(), voter_ids.end());
  std::erase_if(survivors, [](const Survivor& one) { return !one.log || !one.votes; });
  const auto agrees = [&](const Survivor& one) {
    return one.voters == voters && !one.log->changes_members;
  };
  return !survivors.empty() && 2 * survivors.size() >= voters.size() &&
         std::ranges::all_of(survivors, agrees);
}

absl::Status CompareWithBackup(const Fleet& fleet, const Rows& backup, const Survivor& survivor,
                               const std::string& path) {
  ASSIGN_OR_RETURN(const Rows own, ReadRows(fleet.files(), fleet.clock(), path));
  const std::optional<int64_t> revision = FindDifference(backup, own, survivor.restored);
  if (!revision.has_value()) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kDataLoss, "it differs from the backups at revision {}",
                          *revision);
}

// A db that cannot be copied is not passed over, since the fault may be this machine's.
absl::Status DownloadDb(const Fleet& fleet, const Member& member, const std::string& path) {
  const Transfer download{.output_file = path, .timeout = kCopyTimeout};
  const auto copied = fleet.remote(member.destination).Run(ReadDbScript(member.setup), download);
  return base::Annotate(copied.status(), member.seat.name);
}

// Brings the intact db at `path` to the end of the member's WAL. Where that cannot be applied, it
// returns nothing and leaves the db as the member has it.
absl::StatusOr<std::optional<LogEnd>> AddLog(const Fleet& fleet, const Judge& judge,
                                             const Member& member, const std::string& path,
                                             const Progress& progress) {
  const std::string copy = base::JoinPath(fleet.options().scratch_dir, "survivor");
  const std::string db = base::JoinPath(copy, "member/snap/db");
  RETURN_IF_ERROR(base::Annotate(
      CopyLog(fleet.remote(member.destination), member.setup, fleet.files(), copy),
      member.seat.name + ": cannot copy its WAL (to do without it, rename its folder there)"));
  RETURN_IF_ERROR(fleet.files().Rename(path, db));
  const absl::StatusOr<LogEnd> end = judge.apply_whole_log(copy);
  if (absl::IsResourceExhausted(end.status())) return end.status();
  if (end.ok()) RETURN_IF_ERROR(fleet.files().Rename(db, path));
  RETURN_IF_ERROR(base::RemoveTree(fleet.files(), copy));
  if (end.ok()) return std::optional(*end);
  progress(
      fmt::format("{}: its WAL is not used: {}", member.seat.name, base::Message(end.status())));
  RETURN_IF_ERROR(DownloadDb(fleet, member, path));
  return std::optional<LogEnd>();
}

// `path` has the backups' db, unless that could not be `built`. Leaves there the newest survivor
// that has all of it.
absl::Status TakeSurvivor(const Fleet& fleet, const Judge& judge, const Observations& seen,
                          const Plan& plan, const absl::Status& built, const std::string& path,
                          const Progress& progress, Staged* staged) {
  Rows backup;
  Survivor best{.position = {.revision = staged->revision}};
  if (built.ok()) {
    ASSIGN_OR_RETURN(const auto facts, restore::ReadDbFacts(fleet.files(), fleet.clock(), path));
    best.position.raft_index = facts.applied_index;
    ASSIGN_OR_RETURN(backup, ReadRows(fleet.files(), fleet.clock(), path));
  } else {
    progress(
        fmt::format("the survivors are not compared with the backups: {}", base::Message(built)));
  }
  const DbPosition of_backups = best.position;
  const std::string copy = path + ".copy";
  std::string unused, behind;
  bool taken = false;
  std::vector<Survivor> read;
  for (const Member& member : plan.members) {
    if (!member.may_be_newest) continue;
    const std::string& name = member.seat.name;
    RETURN_IF_ERROR(DownloadDb(fleet, member, copy));
    const absl::Status intact = CheckSurvivorsPages(fleet, copy);
    std::optional<LogEnd> log;
    if (intact.ok()) {
      ASSIGN_OR_RETURN(log, AddLog(fleet, judge, member, copy, progress));
    }
    absl::StatusOr<Survivor> survivor =
        intact.ok() ? CheckSurvivor(fleet, seen, plan, member.seat, copy) : intact;
    if (survivor.ok()) survivor->log = log;
    const bool newest =
        survivor.ok() && survivor->position >= of_backups && (!taken || IsNewer(*survivor, best));
    if (newest && built.ok()) {
      if (absl::Status same = CompareWithBackup(fleet, backup, *survivor, copy); !same.ok())
        survivor = same;
    }
    if (absl::IsAlreadyExists(survivor.status()) || absl::IsResourceExhausted(survivor.status())) {
      return base::Annotate(survivor.status(), name);
    }
    if (!survivor.ok()) {
      unused += fmt::format("; also what only the unused data of {} has", name);
      progress(fmt::format("{}: its data is not used: {}", name, base::Message(survivor.status())));
      continue;
    }
    const int64_t revision = survivor->position.revision;
    staged->highest_revision = std::max(staged->highest_revision, revision);
    read.push_back(*survivor);
    progress(fmt::format("{}: its data has revision {}", name, revision));
    if (!log.has_value()) unused += fmt::format("; also what only the unused WAL of {} has", name);
    if (!newest) {
      behind +=
          fmt::format("; the db of {} has revision {}, and --to does not use it", name, revision);
      continue;
    }
    RETURN_IF_ERROR(fleet.files().Rename(copy, path));
    taken = true;
    best = *survivor;
    staged->revision = revision;
    staged->source = "member " + name;
    staged->lost = "what was written after the last write that this member has, if anything";
  }
  staged->lost += unused;
  staged->data_unused = !unused.empty();
  staged->has_every_write = taken && MeetEveryQuorum(std::move(read), plan.journal.member_ids);
  RETURN_IF_ERROR(base::RemoveTree(fleet.files(), copy));
  if (taken) return absl::OkStatus();
  return absl::IsDataLoss(built) && !behind.empty()
             ? absl::DataLossError(std::string(base::Message(built)) + behind)
             : built;
}

int64_t RevisionsLost(const StoredPoint& stored, const Staged& staged, const Journal& journal) {
  const int64_t after = std::max<int64_t>(0, stored.newest_revision - stored.revision);
  // A rollback may cross the jump in revisions of an earlier restore.
  const int64_t own = std::min(after, stored.revisions_after);
  const int64_t beyond =
      staged.highest_revision - std::max(stored.newest_revision, stored.revision);
  // The backups may have what a wiped member wrote, which the plan has counted too.
  return std::max<int64_t>(
             0, own + std::max<int64_t>(0, beyond) - (staged.revision - stored.revision)) +
         std::max(stored.revisions_after - own, journal.revisions_lost);
}

// A WAL segment is mostly zeros, which are cut off here and added again on the host.
absl::StatusOr<Upload> PrepareUpload(base::Files& files, const std::string& data_dir,
                                     const std::string& name) {
  ASSIGN_OR_RETURN(const auto file, files.Open(base::JoinPath(data_dir, name), {.write = true}));
  Upload upload{.name = name};
  ASSIGN_OR_RETURN(upload.bytes, file->Size());
  const std::string zeros(kCopyBlockBytes, '\0');
  std::string block = zeros;
  base::Sha256Stream digest;
  uint64_t end = 0;
  for (uint64_t at = 0; at < upload.bytes; at += kCopyBlockBytes) {
    ASSIGN_OR_RETURN(const size_t size, file->ReadAt(at, block.data(), block.size()));
    if (block.compare(0, size, zeros, 0, size) == 0) continue;
    for (; end < at; end += kCopyBlockBytes) digest.Update(zeros);
    digest.Update(std::string_view(block).substr(0, size));
    end = at + size;
  }
  RETURN_IF_ERROR(file->Truncate(end));
  upload.sha256 = base::DigestToHex(digest.Finish());
  return upload;
}

absl::Status UploadMember(const Fleet& fleet, const Member& member, const std::string& token,
                          const std::string& data_dir) {
  std::vector<std::string> names;
  for (const char* folder : {"member/snap", "member/wal"}) {
    ASSIGN_OR_RETURN(const auto inside, fleet.files().List(base::JoinPath(data_dir, folder)));
    for (const std::string& name : inside) {
      if (!name.ends_with(".tmp")) names.push_back(base::JoinPath(folder, name));
    }
  }
  for (const std::string& name : names) {
    ASSIGN_OR_RETURN(Upload upload, PrepareUpload(fleet.files(), data_dir, name));
    upload.first = name == names.front();
    upload.last = name == names.back();
    RETURN_IF_ERROR(
        fleet.remote(member.destination)
            .Change(UploadScript(member.setup, token, upload),
                    {.input_file = base::JoinPath(data_dir, name), .timeout = kCopyTimeout}));
  }
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<Staged> Stage(const Fleet& fleet, const Observations& seen,
                             const StoreReader& stores, const Judge& judge, const Plan& plan,
                             const Progress& progress) {
  const Journal& journal = plan.journal;
  ASSIGN_OR_RETURN(const StoredPoint stored, stores.reload());
  int64_t explained = seen.known.revision;  // a survivor's keeper may store more as it stops
  for (const auto& [destination, host] : seen.hosts) {
    if (host.response.has_value()) explained = std::max(explained, host.response->revision);
  }
  if (!journal.rehearsal && 2 * journal.retired.size() > journal.member_ids.size() &&
      stored.newest_revision > explained) {
    return base::MakeStatus(absl::StatusCode::kAlreadyExists,
                            "the stores have gone from revision {} to {}, so the hosts that were "
                            "declared gone may still run the cluster (split-brain risk): stop "
                            "them, or wipe these hosts and add --rehearsal",
                            seen.known.revision, stored.newest_revision);
  }

  Staged staged{.revision = stored.revision,
                .seen = stored.seen,
                .source = journal.source,
                .lost = stored.lost,
                .highest_revision = stored.newest_revision};
  const Roster roster = RosterOf(seen, {});
  for (const auto& [destination, host] : seen.hosts) {
    if (host.response && roster.Counts(seen.known, *host.response) &&
        host.response->cluster_id == seen.known.cluster_id)
      staged.highest_revision = std::max(staged.highest_revision, host.response->revision);
  }
  restore::NewCluster cluster{.db_path = base::JoinPath(fleet.options().scratch_dir, "db"),
                              .token = journal.token,
                              .replaces = stored.replaces};
  const absl::Status built = stores.build(cluster.db_path);
  const bool has_survivors = journal.action == Action::kRestore &&
                             std::ranges::any_of(plan.members, &Member::may_be_newest);
  RETURN_IF_ERROR(has_survivors ? TakeSurvivor(fleet, judge, seen, plan, built, cluster.db_path,
                                               progress, &staged)
                                : built);
  staged.revisions_lost = RevisionsLost(stored, staged, journal);
  RETURN_IF_ERROR(FitQuota(fleet, plan, cluster.db_path));
  cluster.bump_to = std::max(stored.safe_revision, staged.revision + kSurvivorMargin);
  progress(fmt::format("restoring revision {} of {}", staged.revision, staged.source));

  for (const Member& member : plan.members) {
    cluster.members.push_back({.peer_urls = member.seat.peer_urls, .name = member.seat.name});
  }
  // One at a time, so that this machine needs room for two copies only.
  const std::string data_dir = base::JoinPath(fleet.options().scratch_dir, "data");
  for (size_t i = 0; i < plan.members.size(); ++i) {
    const Member& member = plan.members[i];
    const base::Duration began = fleet.clock().Monotonic();
    ASSIGN_OR_RETURN(staged.ids,
                     restore::MakeMember(fleet.files(), fleet.clock(), cluster, i, data_dir));
    RETURN_IF_ERROR(
        base::Annotate(UploadMember(fleet, member, journal.token, data_dir), member.seat.name));
    RETURN_IF_ERROR(base::RemoveTree(fleet.files(), data_dir));
    progress(fmt::format("{}: copied ({})", member.seat.name,
                         text::SpanText(fleet.clock().Monotonic() - began)));
  }
  RETURN_IF_ERROR(fleet.files().Remove(cluster.db_path));
  return staged;
}

}  // namespace recover
