#include "member/db_damage.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/status.h"
#include "bolt/damage.h"
#include "bolt/db.h"
#include "member/db_check.h"
#include "member/fault.h"
#include "member/stored_log.h"
#include "mvcc/backend.h"
#include "mvcc/damage.h"
#include "mvcc/key_value.h"

namespace member {
namespace {

constexpr std::string_view kDamagedDbAdvice =
    "If another member runs, this one repairs itself when it starts with "
    "--engram-auto-repair or autopilot. Otherwise "
    "restore a backup with 'engram-keeper restore --to latest --data-dir DIR' or 'engramutl "
    "snapshot restore'. Without a backup, --engram-salvage-db starts a lone member on what is left";

constexpr uint64_t kSalvageCommitBytes = 16 << 20;
// More than lost pages and the end of the WAL can have held.
constexpr int64_t kSalvageRevisionBump = 1'000'000'000;

struct AuditedDb {
  std::unique_ptr<bolt::ReadTx> tx;
  bolt::Audit audit;
  std::vector<bolt::DamagedPage> pages;
};

absl::StatusOr<AuditedDb> AuditDb(const MemberOptions& options, bool previous_commit) {
  const DataPaths paths = PathsOf(options);
  bolt::Options read{.read_only = true, .map_reserve_bytes = 0, .previous_commit = previous_commit};
  ASSIGN_OR_RETURN(const auto file,
                   bolt::DB::Open(*options.files, paths.db, std::move(read), *options.clock));
  AuditedDb db;
  db.tx = file->BeginRead();
  db.audit = bolt::AuditPages(db.tx->source(), db.tx->meta(), *options.files,
                              mvcc::ChecksumFileOf(paths.db));
  if (db.audit.damaged) db.pages = bolt::SurveyDamage(db.tx->source(), *db.audit.sums);
  return db;
}

// A member cannot do without its position in the log, its members or its auth settings.
bool LosesOnlyKeysAndLeases(const AuditedDb& db) {
  if (db.audit.damaged && db.pages.empty()) return false;
  return std::ranges::all_of(db.pages, [](const bolt::DamagedPage& page) {
    return !page.bucket.has_value() || page.bucket == "key" || page.bucket == "lease";
  });
}

// The leaves below a damaged branch page are found without it.
bool LosesData(const AuditedDb& db) {
  return db.audit.damaged &&
         !(db.audit.located && std::ranges::all_of(db.pages, &bolt::DamagedPage::is_branch));
}

// Fills a new db with the intact pairs of a damaged one.
class Salvager {
 public:
  Salvager(const AuditedDb& from, bolt::DB& to)
      : from_(from), to_(to), has_gaps_(LosesData(from)) {}

  absl::Status Run() {
    ASSIGN_OR_RETURN(tx_, to_.BeginWrite());
    if (has_gaps_) FindNewestRecords();
    absl::Status copied;
    bolt::SurveyDamage(from_.tx->source(), *from_.audit.sums,
                       [&](std::optional<std::string_view> bucket, const bolt::Element& pair) {
                         if (copied.ok()) copied = Copy(bucket, pair);
                       });
    RETURN_IF_ERROR(copied);
    if (has_gaps_) RETURN_IF_ERROR(CloseHistory());
    return tx_->Commit().status();
  }

 private:
  // The index counts a key's version along its records, which is wrong across a gap.
  void FindNewestRecords() {
    bolt::SurveyDamage(
        from_.tx->source(), *from_.audit.sums,
        [this](std::optional<std::string_view> bucket, const bolt::Element& pair) {
          if (bucket.value_or("key") != "key" || !mvcc::ParseRevisionKey(pair.key).has_value())
            return;
          const auto kv = mvcc::DecodeKeyValue(pair.value);
          if (!kv.ok()) return;  // Copy reports it
          std::string_view& newest = newest_[kv->key];
          newest = std::max(newest, pair.key);
        });
  }

  absl::Status Copy(std::optional<std::string_view> known_bucket, const bolt::Element& pair) {
    const bool is_record = mvcc::ParseRevisionKey(pair.key).has_value();
    if (!known_bucket.has_value() && !is_record && pair.key.size() != sizeof(int64_t))
      return absl::DataLossError("a page belongs to no bucket");
    const std::string_view bucket = known_bucket.value_or(is_record ? "key" : "lease");
    if (bucket == "key" && has_gaps_) {
      NoteRevision(pair.key);
      ASSIGN_OR_RETURN(const mvcc::KeyValue kv, mvcc::DecodeKeyValue(pair.value));
      if (newest_[kv.key] != pair.key) return absl::OkStatus();
    }
    if (bucket == "meta" && pair.key.ends_with("CompactRev")) NoteRevision(pair.value);
    RETURN_IF_ERROR(Put(bucket, pair.key, pair.value));
    pending_bytes_ += pair.key.size() + pair.value.size();
    if (pending_bytes_ < kSalvageCommitBytes) return absl::OkStatus();
    pending_bytes_ = 0;
    RETURN_IF_ERROR(tx_->Commit().status());
    ASSIGN_OR_RETURN(tx_, to_.BeginWrite());
    return absl::OkStatus();
  }

  absl::Status Put(std::string_view name, std::string_view key, std::string_view value) {
    ASSIGN_OR_RETURN(bolt::WriteBucket* const bucket, tx_->CreateBucketIfMissing(name));
    bucket->set_fill_percent(0.9);
    return bucket->Put(key, value);
  }

  void NoteRevision(std::string_view bytes) {
    if (const auto key = mvcc::ParseRevisionKey(bytes))
      revision_ = std::max(revision_, key->revision.main);
  }

  // Every watcher must list again, and no revision may be given out twice.
  absl::Status CloseHistory() {
    revision_ += kSalvageRevisionBump;
    const mvcc::RevisionKeyBytes last({revision_, 0});
    RETURN_IF_ERROR(Put("key", last.view(), ""));  // as a restore bumps it
    // Tells a keeper that keys may be missing from here on; see snapshot::Origin.
    RETURN_IF_ERROR(Put("meta", "engramSalvagedAt", last.view()));
    return Put("meta", "scheduledCompactRev", last.view());
  }

  const AuditedDb& from_;
  bolt::DB& to_;
  bool has_gaps_;
  std::unordered_map<std::string_view, std::string_view> newest_;  // revisions, by key
  std::unique_ptr<bolt::WriteTx> tx_;
  uint64_t pending_bytes_ = 0;
  int64_t revision_ = 1;
};

// Returns an error unless the member may start on the result.
absl::Status WriteSalvaged(const MemberOptions& options, const AuditedDb& from,
                           const std::string& path) {
  RETURN_IF_ERROR(base::RemoveTree(*options.files, path));
  {
    bolt::Options create{.map_reserve_bytes = 0, .checksums = {.enabled = true}};
    ASSIGN_OR_RETURN(const auto to,
                     bolt::DB::Open(*options.files, path, std::move(create), *options.clock));
    RETURN_IF_ERROR(Salvager(from, *to).Run());
  }
  ASSIGN_OR_RETURN(DbFacts facts, ReadDbFacts(options, path, [] {}));
  if (facts.index == 0) return absl::DataLossError("its position in the log is lost");
  if (facts.membership.members.size() > 1 && !options.force_new_cluster) {
    return absl::FailedPreconditionError(
        "the member has peers, whose data it would then contradict. Use --engram-auto-repair, or "
        "add --force-new-cluster if they are gone for good");
  }
  ASSIGN_OR_RETURN(const StoredLog stored, ReadStoredLog(options, std::move(facts)));
  if (LosesData(from) && stored.last_index() > stored.db.index) {
    LOG_WARN(
        "the last requests are applied again from the WAL; a transaction among them may now fail "
        "its comparison, and its writes are then lost",
        {"entries", stored.last_index() - stored.db.index});
  }
  return options.files->SyncDirectory(base::DirName(path));
}

void LogLosses(const AuditedDb& db, const std::string& kept) {
  for (const bolt::DamagedPage& page : db.pages) {
    LOG_WARN("dropping a damaged page; its keys are lost, or go back to an earlier state",
             {"page", page.id}, {"held", mvcc::DescribePageForLog(page)});
  }
  if (db.audit.damaged && !db.audit.located)
    LOG_WARN("no checksum vouches for the remaining pages; their values may be wrong");
  LOG_WARN("starting on what is left of the db", {"dropped-pages", db.pages.size()},
           {"old-db", kept});
}

absl::Status MoveDurably(base::Files& files, const std::string& from, const std::string& to) {
  RETURN_IF_ERROR(files.Rename(from, to));
  RETURN_IF_ERROR(files.SyncDirectory(base::DirName(to)));
  return files.SyncDirectory(base::DirName(from));
}

absl::Status Salvage(const MemberOptions& options) {
  base::Files& files = *options.files;
  const DataPaths paths = PathsOf(options);
  const std::string kept = base::JoinPath(paths.member_dir, "damaged.db");
  const std::string salvaged = base::JoinPath(paths.member_dir, "salvaged.db");
  if (!base::Exists(files, paths.db)) {
    const bool interrupted = base::Exists(files, kept) && base::Exists(files, salvaged);
    return interrupted ? MoveDurably(files, salvaged, paths.db) : absl::OkStatus();
  }
  ASSIGN_OR_RETURN(AuditedDb db, AuditDb(options, /*previous_commit=*/false));
  if (!db.audit.damaged) return absl::OkStatus();
  if (base::Exists(files, kept)) {
    return absl::FailedPreconditionError("it was salvaged before. Check the disk, and move " +
                                         kept + " away to salvage again");
  }
  if (!LosesOnlyKeysAndLeases(db)) {
    // Each commit writes the list of buckets anew, and the WAL has what the last one added.
    absl::StatusOr<AuditedDb> previous = AuditDb(options, /*previous_commit=*/true);
    if (!previous.ok() || !previous->tx->meta().digest.has_value() ||
        (previous->audit.damaged && !previous->audit.located) ||
        !LosesOnlyKeysAndLeases(*previous)) {
      return absl::DataLossError(
          bolt::DamageText(db.tx->source(), db.audit, mvcc::DescribePageForLog) +
          ". Restore a backup. 'engramutl snapshot restore --skip-hash-check --accept-damage' on "
          "the db file takes its damaged values");
    }
    db = *std::move(previous);
  }

  if (absl::Status written = WriteSalvaged(options, db, salvaged); !written.ok()) {
    written.Update(base::RemoveTree(files, salvaged));
    return written;
  }
  LogLosses(db, kept);
  RETURN_IF_ERROR(MoveDurably(files, paths.db, kept));
  return MoveDurably(files, salvaged, paths.db);
}

}  // namespace

absl::Status WithDbAdvice(const absl::Status& status) {
  if (!bolt::IsDamage(status)) return AsUnusableDb(status);
  return bolt::DamageError(base::Message(WithAdvice(status, kDamagedDbAdvice)));
}

absl::Status FindDbDamage(const MemberOptions& options) {
  const DataPaths paths = PathsOf(options);
  bolt::Options read{.read_only = true,
                     .map_reserve_bytes = 0,
                     .lock_timeout = std::chrono::seconds(1),
                     .checksums = mvcc::ChecksumsOfDb(paths.db)};
  const auto db = bolt::DB::Open(*options.files, paths.db, std::move(read), *options.clock);
  return bolt::IsDamage(db.status()) ? WithDbAdvice(db.status()) : absl::OkStatus();
}

absl::Status VerifyReceivedDb(const MemberOptions& options, const std::string& path) {
  bolt::Options read{.read_only = true, .map_reserve_bytes = 0, .checksums = {.enabled = true}};
  return bolt::DB::Open(*options.files, path, std::move(read), *options.clock).status();
}

absl::Status SalvageDb(const MemberOptions& options) {
  const absl::Status salvaged = Salvage(options);
  // Without its fault, which may be that of the discarded result: the supervisor must not act on
  // it.
  return base::Annotate(absl::Status(salvaged.code(), salvaged.message()),
                        "cannot salvage " + PathsOf(options).db);
}

}  // namespace member
