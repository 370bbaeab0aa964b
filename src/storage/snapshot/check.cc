#include "snapshot/check.h"

#include <algorithm>
#include <future>
#include <iterator>
#include <map>
#include <optional>

#include "base/bytes.h"
#include "base/progress.h"
#include "base/status.h"
#include "bolt/check.h"
#include "bolt/db.h"
#include "cluster/membership.h"
#include "mvcc/damage.h"
#include "mvcc/key_value.h"
#include "snapshot/loadable.h"
#include "snapshot/records.h"
#include "snapshot/trailer.h"
#include "wal/scan.h"
#include "wal/snap_file.h"
#include "wal/v2_store.h"

namespace snapshot {
namespace {

constexpr size_t kRecordFindingsMax = 20;

// What the log must fit.
struct DbFacts {
  bool readable = false;
  uint64_t consistent_index = 0;
  uint64_t term = 0;
  bool has_records = false;
  std::map<uint64_t, cluster::Member> members;
  std::map<uint64_t, bool> removed;
};

class Checker {
 public:
  Checker(base::Files& files, base::Clock& clock, const CheckOptions& options)
      : files_(files), clock_(clock), options_(options) {}

  // One core must compute the SHA-256, so the rest is checked beside it.
  absl::Status CheckSnapshotFile(const std::string& path, uint64_t file_bytes) {
    const base::Progress progress("checking");
    Checker of_db(files_, clock_, options_);
    auto checking = std::async(std::launch::async | std::launch::deferred,
                               [&] { return of_db.CheckDbFile(path); });
    const absl::StatusOr<bool> trailer = VerifyTrailer(files_, path);
    if (absl::IsDataLoss(trailer.status())) {
      Find(path, base::Message(trailer.status()));
    } else {
      RETURN_IF_ERROR(trailer.status());
      Tell(*trailer ? fmt::format("{}: sha256 matches {} bytes", path, file_bytes - kTrailerBytes)
                    : fmt::format("{}: no sha256 in the file", path));
    }
    RETURN_IF_ERROR(checking.get());
    std::ranges::move(of_db.result_.findings, std::back_inserter(result_.findings));
    std::ranges::move(of_db.result_.facts, std::back_inserter(result_.facts));
    return absl::OkStatus();
  }

  absl::Status CheckDbFile(const std::string& path) {
    const base::Progress progress("checking");
    auto db = bolt::DB::Open(files_, path,
                             {.read_only = true,
                              .existing_only = true,
                              .map_reserve_bytes = 0,
                              .lock_timeout = options_.lock_timeout},
                             clock_);
    if (absl::IsDataLoss(db.status())) {
      Find("", base::Message(db.status()));
      return absl::OkStatus();
    }
    RETURN_IF_ERROR(db.status());
    const std::unique_ptr<bolt::ReadTx> tx = (*db)->BeginRead();
    CheckSums(*tx, path);
    const bolt::CheckReport report = bolt::Check(*tx);
    for (const std::string& finding : report.findings) Find(path, finding);
    if (report.findings_count > report.findings.size()) {
      Find(path,
           fmt::format("and {} more findings", report.findings_count - report.findings.size()));
    }
    // Broken pages would be met again behind every record.
    if (!report.ok()) return absl::OkStatus();
    const size_t found_before = result_.findings.size();
    CheckRecords(*tx, path, report.reachable_pages);
    CheckMeta(*tx);
    // It would name the same damage again.
    if (result_.findings.size() == found_before) {
      if (const absl::Status loadable = CheckLoadable(*tx); !loadable.ok())
        Find(path, base::Message(loadable));
    }
    CheckMembers(*tx, path);
    return absl::OkStatus();
  }

  absl::Status CheckDirectory(const std::string& dir) {
    const std::string snap_dir = base::JoinPath(dir, "member/snap");
    const std::string wal_dir =
        options_.wal_dir.empty() ? base::JoinPath(dir, "member/wal") : options_.wal_dir;
    const std::string db_path = base::JoinPath(snap_dir, "db");
    if (base::Exists(files_, db_path)) {
      RETURN_IF_ERROR(CheckDbFile(db_path));
    } else {
      Find(db_path, "the database is missing");
    }
    if (base::Exists(files_, snap_dir)) RETURN_IF_ERROR(CheckMarkers(snap_dir));
    // The server leaves it; see member/lost_log.h.
    if (const std::string lost = base::JoinPath(dir, "member/log-lost"); base::Exists(files_, lost))
      Find(lost, "this member has lost part of its log, and does not start");
    return CheckLog(wal_dir, db_path, snap_dir);
  }

  CheckResult TakeResult() { return std::move(result_); }

 private:
  void Find(std::string_view path, std::string_view what) {
    result_.findings.push_back(path.empty() ? std::string(what)
                                            : fmt::format("{}: {}", path, what));
  }
  void Tell(std::string text) { result_.facts.push_back(std::move(text)); }

  // Every record must be what a server wrote: a key-value whose revisions fit its place.
  void CheckRecords(const bolt::ReadTx& tx, const std::string& path, uint64_t pages) {
    uint64_t records = 0;
    uint64_t wrong = 0;
    int64_t latest = 0;
    const absl::Status walked = ForEachRecord(tx, [&](const KeyRecord& record) {
      ++records;
      latest = record.revision.revision.main;
      if (record.revision.tombstone || record.value.empty()) return absl::OkStatus();
      const auto kv = mvcc::DecodeKeyValue(record.value);
      const bool fits =
          kv.ok() && kv->mod_revision == latest && kv->create_revision <= latest && kv->version > 0;
      if (!fits && ++wrong <= kRecordFindingsMax) {
        Find(path, fmt::format("bucket key, record {}: the value does not fit its revision",
                               base::ToHex(record.stored_key)));
      }
      return absl::OkStatus();
    });
    if (!walked.ok()) Find("", base::Message(walked));
    if (wrong > kRecordFindingsMax) {
      Find(path, fmt::format("and {} more records that do not fit", wrong - kRecordFindingsMax));
    }
    db_.has_records = records > 0;
    Tell(fmt::format("{}: {} pages, {} records up to revision {}", path, pages, records, latest));
  }

  void CheckSums(const bolt::ReadTx& tx, const std::string& path) {
    if (const auto meta = bolt::DamagedMetaPage(tx.source()))
      Find(path, fmt::format("page {}: the meta page is damaged", *meta));
    if (!tx.meta().digest.has_value())
      return Tell(fmt::format("{}: no page checksums, since another program wrote it last", path));
    const bolt::Audit audit =
        bolt::AuditPages(tx.source(), tx.meta(), files_, mvcc::ChecksumFileOf(path));
    if (!audit.damaged) return Tell(fmt::format("{}: all pages match their checksums", path));
    const auto pages = bolt::SurveyDamage(tx.source(), *audit.sums);
    if (!audit.located || pages.empty())
      return Find(path, bolt::DamageText(tx.source(), audit, nullptr));
    for (const bolt::DamagedPage& page : pages)
      Find(path, bolt::DamageText(page, mvcc::DescribePage));
  }

  void CheckMeta(const bolt::ReadTx& tx) {
    const auto number = [&](std::string_view key, uint64_t* out) {
      const auto value = MetaNumber(tx, key);
      if (!value.ok()) return Find("", base::Message(value.status()));
      *out = value->value_or(0);
    };
    number(kConsistentIndexKey, &db_.consistent_index);
    number(kTermKey, &db_.term);
    for (const std::string_view key : {kScheduledCompactKey, kFinishedCompactKey}) {
      const auto revision = MetaRevision(tx, key);
      if (!revision.ok()) Find("", base::Message(revision.status()));
    }
  }

  void CheckMembers(const bolt::ReadTx& tx, const std::string& path) {
    const absl::Status status = [&]() -> absl::Status {
      ASSIGN_OR_RETURN(const auto members, FindBucket(tx, kMembersBucket));
      if (members.has_value()) {
        RETURN_IF_ERROR(ForEach(*members, [&](std::string_view key, std::string_view value) {
          uint64_t id = 0;
          auto member = cluster::DecodeMember(value);
          if (!base::ParseHexId(key, &id) || !member.ok() || member->id != id) {
            Find(path, fmt::format("bucket members, {}: no member of this id", base::ToHex(key)));
          } else {
            db_.members[id] = *std::move(member);
          }
          return absl::OkStatus();
        }));
      }
      ASSIGN_OR_RETURN(const auto removed, FindBucket(tx, kMembersRemovedBucket));
      if (!removed.has_value()) return absl::OkStatus();
      return ForEach(*removed, [&](std::string_view key, std::string_view) {
        uint64_t id = 0;
        if (base::ParseHexId(key, &id)) db_.removed[id] = true;
        return absl::OkStatus();
      });
    }();
    if (!status.ok()) return Find("", base::Message(status));
    db_.readable = true;
  }

  absl::Status CheckMarkers(const std::string& snap_dir) {
    ASSIGN_OR_RETURN(const std::vector<std::string> names, wal::ListSnapFiles(files_, snap_dir));
    for (const std::string& name : names) {
      const auto snap = wal::ReadSnapFile(files_, base::JoinPath(snap_dir, name));
      if (!snap.ok()) {
        Find("", base::Message(snap.status()));
      } else if (!wal::DecodeV2Store(snap->data).ok()) {
        Find(base::JoinPath(snap_dir, name), "the membership in it cannot be read");
      }
    }
    return absl::OkStatus();
  }

  absl::Status CheckLog(const std::string& wal_dir, std::string db_path,
                        const std::string& snap_dir) {
    ASSIGN_OR_RETURN(const bool has_log, wal::HasLog(files_, wal_dir));
    if (!has_log) {
      Find(wal_dir, "no write-ahead log is there");
      return absl::OkStatus();
    }
    wal::SnapshotRecord start;
    const auto scan = wal::ValidSnapshotRecords(files_, wal_dir);
    if (scan.ok()) {
      start = scan->snapshots.back();
      if (!scan->old_damage.ok()) Find("", base::Message(scan->old_damage));
    } else if (absl::IsDataLoss(scan.status()) || absl::IsNotFound(scan.status())) {
      Find("", base::Message(scan.status()));
    } else {
      return scan.status();
    }
    ASSIGN_OR_RETURN(const wal::VerifyReport report, wal::Verify(files_, wal_dir, start));
    for (const wal::Finding& finding : report.findings) {
      std::string line = finding.offset > 0 ? fmt::format("{}: offset {}: {}", finding.path,
                                                          finding.offset, finding.what)
                                            : fmt::format("{}: {}", finding.path, finding.what);
      // The first pass named the same damage already.
      if (!scan.ok() && base::Message(scan.status()).find(finding.what) != std::string_view::npos)
        continue;
      result_.findings.push_back(std::move(line));
    }
    Tell(fmt::format("{}: {} segments, {} records, snapshot at {}, entries up to {}, commit {}",
                     wal_dir, report.segments, report.records, start.index, report.last_index,
                     report.state.commit));
    if (!db_.readable || !scan.ok()) return absl::OkStatus();
    // A start would put the leader's db in the place of the member's.
    const std::string received = base::JoinPath(snap_dir, wal::SnapDbFileName(start.index));
    if (db_.consistent_index < start.index && base::Exists(files_, received)) {
      db_path = received;
      db_ = {};
      RETURN_IF_ERROR(CheckDbFile(db_path));
      if (!db_.readable) return absl::OkStatus();
    }
    CheckTogether(start, report, db_path);
    if (report.changes_members || db_.consistent_index < start.index) return absl::OkStatus();
    return CheckNoStaleMembers(start, db_path, snap_dir);
  }

  // The restore of etcd 3.4 leaves the old cluster's members in the db, and records the new ones
  // only in the .snap file.
  absl::Status CheckNoStaleMembers(wal::SnapshotRecord start, const std::string& db_path,
                                   const std::string& snap_dir) {
    if (start.conf_state.voters.empty()) {
      ASSIGN_OR_RETURN(const wal::LoadedSnap loaded,
                       wal::LoadNewestSnap(files_, snap_dir, {&start, 1}, /*rename_broken=*/false));
      if (!loaded.snap.has_value()) return absl::OkStatus();
      start = loaded.snap->record;
    }
    std::map<uint64_t, cluster::Member> stale = db_.members;
    for (const uint64_t id : start.conf_state.voters) stale.erase(id);
    for (const uint64_t id : start.conf_state.learners) stale.erase(id);
    for (const auto& [id, member] : stale)
      Find(db_path, fmt::format("member {} is not among the log's members", base::IdToHex(id)));
    return absl::OkStatus();
  }

  // The database may lag behind the log, not behind the log's snapshot, and never lead it.
  void CheckTogether(const wal::SnapshotRecord& start, const wal::VerifyReport& report,
                     const std::string& db_path) {
    const uint64_t index = db_.consistent_index;
    if (index < start.index) {
      Find(db_path, fmt::format("consistent index {} is before the WAL's snapshot at {}", index,
                                start.index));
    }
    if (index > report.last_index) {
      Find(db_path, fmt::format("consistent index {} is after the WAL's last entry {}", index,
                                report.last_index));
    }
    if (db_.term > report.state.term) {
      Find(db_path, fmt::format("term {} is above the log's term {}", db_.term, report.state.term));
    }
    // Entries of term 1 only add members, and the log of a restore begins with a snapshot.
    if (db_.term == 1 && db_.has_records && start.index == 0)
      Find(db_path, "it is a restored snapshot, and the WAL is not the one restored with it");
    if (!report.metadata.has_value() || db_.members.empty()) return;
    const uint64_t own = report.metadata->node_id;
    if (!db_.members.contains(own) && !db_.removed.contains(own)) {
      Find(db_path,
           fmt::format("the log's member {} is not among the members", base::IdToHex(own)));
    }
  }

  base::Files& files_;
  base::Clock& clock_;
  const CheckOptions& options_;
  CheckResult result_;
  DbFacts db_;
};

}  // namespace

absl::StatusOr<CheckResult> Check(base::Files& files, base::Clock& clock, const std::string& path,
                                  const CheckOptions& options) {
  ASSIGN_OR_RETURN(const base::FileInfo info, files.Stat(path));
  Checker checker(files, clock, options);
  if (info.is_directory) {
    RETURN_IF_ERROR(checker.CheckDirectory(path));
  } else {
    RETURN_IF_ERROR(RefuseCompressed(files, path));
    RETURN_IF_ERROR(checker.CheckSnapshotFile(path, info.size_bytes));
  }
  return checker.TakeResult();
}

}  // namespace snapshot
