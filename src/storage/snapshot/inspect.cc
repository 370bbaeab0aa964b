#include "snapshot/inspect.h"

#include <algorithm>
#include <future>
#include <optional>

#include "base/crc32c.h"
#include "base/progress.h"
#include "base/status.h"
#include "bolt/check.h"
#include "bolt/damage.h"
#include "bolt/db.h"
#include "mvcc/damage.h"
#include "snapshot/live_records.h"
#include "snapshot/page_releaser.h"
#include "snapshot/records.h"
#include "snapshot/trailer.h"

namespace snapshot {
namespace {

// Two meta pages of the smallest kind.
constexpr uint64_t kFileBytesMin = 2048;

// The hash etcdutl prints: every top-level bucket's name and all its elements, in order.
absl::StatusOr<uint32_t> HashAll(const bolt::ReadTx& tx) {
  uint32_t hash = 0;
  bolt::Cursor buckets = tx.root().cursor();
  ASSIGN_OR_RETURN(bool more, buckets.First());
  while (more) {
    if (buckets.is_bucket()) {
      hash = base::Crc32c(hash, buckets.key());
      ASSIGN_OR_RETURN(const bolt::Bucket bucket, tx.bucket(buckets.key()));
      RETURN_IF_ERROR(ForEach(bucket, [&hash](std::string_view key, std::string_view value) {
        hash = base::Crc32c(base::Crc32c(hash, key), value);
        return absl::OkStatus();
      }));
    }
    ASSIGN_OR_RETURN(more, buckets.Next());
  }
  return hash;
}

absl::Status CheckPages(const bolt::ReadTx& tx, PageReleaser* releaser) {
  const bolt::CheckReport report = bolt::Check(tx, bolt::kFindingsMax, [&] {
    if (releaser != nullptr) releaser->OnRead(tx);
  });
  if (report.ok()) return absl::OkStatus();
  std::string text =
      fmt::format("snapshot file integrity check failed. {} errors found.", report.findings_count);
  for (const std::string& finding : report.findings) text += "\n" + finding;
  return absl::DataLossError(text);
}

using ReadChecked = absl::FunctionRef<absl::Status(const bolt::ReadTx&)>;

absl::Status ReadNothing(const bolt::ReadTx&) { return absl::OkStatus(); }

// The SHA-256 takes longer than all else, so the pages are checked and read beside it.
absl::StatusOr<OpenedDb> OpenAndCheck(base::Files& files, base::Clock& clock,
                                      const std::string& path, const ReadOptions& options,
                                      PageReleaser* releaser, ReadChecked read) {
  const base::Progress progress("checking");
  ASSIGN_OR_RETURN(const base::FileInfo info, files.Stat(path));
  if (!info.is_directory && info.size_bytes > 0) RETURN_IF_ERROR(RefuseCompressed(files, path));
  if (info.is_directory || info.size_bytes < kFileBytesMin)
    return absl::DataLossError("invalid database");
  OpenedDb opened;
  opened.has_trailer = HasTrailer(info.size_bytes);
  ASSIGN_OR_RETURN(opened.db, bolt::DB::Open(files, path,
                                             {.read_only = true,
                                              .existing_only = true,
                                              .map_reserve_bytes = 0,
                                              .lock_timeout = options.lock_timeout},
                                             clock));
  opened.tx = opened.db->BeginRead();
  const bool hashes = options.verify_trailer && opened.has_trailer;
  const std::launch on_any_thread = std::launch::async | std::launch::deferred;
  auto reading = std::async(hashes ? on_any_thread : std::launch::deferred, [&] {
    RETURN_IF_ERROR(CheckPages(*opened.tx, releaser));
    return read(*opened.tx);
  });
  if (hashes) RETURN_IF_ERROR(VerifyTrailer(files, path).status());
  RETURN_IF_ERROR(reading.get());
  return opened;
}

}  // namespace

OpenedDb::OpenedDb() = default;
OpenedDb::OpenedDb(OpenedDb&&) noexcept = default;
OpenedDb& OpenedDb::operator=(OpenedDb&&) noexcept = default;
OpenedDb::~OpenedDb() { tx.reset(); }

absl::StatusOr<OpenedDb> OpenChecked(base::Files& files, base::Clock& clock,
                                     const std::string& path, const ReadOptions& options) {
  return OpenAndCheck(files, clock, path, options, nullptr, ReadNothing);
}

absl::StatusOr<OpenedDb> OpenChecked(const std::string& path, const ReadOptions& options,
                                     PageReleaser& releaser) {
  return OpenAndCheck(base::PosixFiles(), base::SystemClock(), path, options, &releaser,
                      ReadNothing);
}

absl::Status CheckSums(base::Files& files, const bolt::ReadTx& tx) {
  if (!tx.meta().digest.has_value()) return absl::OkStatus();
  if (const auto page = bolt::DamagedMetaPage(tx.source())) {
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "{}: meta page {} is damaged, so the last commit may be missing",
                            tx.path(), *page);
  }
  const bolt::Audit audit =
      bolt::AuditPages(tx.source(), tx.meta(), files, mvcc::ChecksumFileOf(tx.path()));
  if (!audit.damaged) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kDataLoss, "{}: {}", tx.path(),
                          bolt::DamageText(tx.source(), audit, mvcc::DescribePage));
}

absl::StatusOr<Summary> Summarize(const bolt::ReadTx& tx) {
  Summary summary;
  ASSIGN_OR_RETURN(summary.hash, HashAll(tx));
  ASSIGN_OR_RETURN(const LiveRecords live, LiveRecords::At(tx, kNewestRevision));
  ASSIGN_OR_RETURN(summary.revision, LatestRevision(tx));
  summary.total_keys = live.size();
  summary.total_bytes = tx.size_bytes();
  ASSIGN_OR_RETURN(summary.version, StorageVersion(tx));
  return summary;
}

absl::StatusOr<Summary> Inspect(base::Files& files, base::Clock& clock, const std::string& path,
                                const ReadOptions& options) {
  absl::StatusOr<Summary> summary;
  const auto read = [&](const bolt::ReadTx& tx) { return (summary = Summarize(tx)).status(); };
  ASSIGN_OR_RETURN(const OpenedDb opened, OpenAndCheck(files, clock, path, options, nullptr, read));
  if (!opened.has_trailer) RETURN_IF_ERROR(CheckSums(files, *opened.tx));
  summary->has_trailer = opened.has_trailer;
  return summary;
}

absl::StatusOr<HashKv> HashKvOf(const bolt::ReadTx& tx, int64_t revision, const LiveRecords* live) {
  ASSIGN_OR_RETURN(const auto finished, MetaRevision(tx, kFinishedCompactKey));
  ASSIGN_OR_RETURN(const auto scheduled, MetaRevision(tx, kScheduledCompactKey));
  ASSIGN_OR_RETURN(const int64_t latest, LatestRevision(tx));
  // A start resumes a compaction that was scheduled and not finished before it answers anything.
  const int64_t compacted = std::max(finished.value_or(-1), scheduled.value_or(-1));
  const int64_t current = std::max({int64_t{1}, latest, compacted});
  if (revision > 0 && revision < compacted) {
    return absl::OutOfRangeError("mvcc: required revision has been compacted");
  }
  if (revision > current)
    return absl::OutOfRangeError("mvcc: required revision is a future revision");
  const int64_t r = revision == 0 ? current : revision;

  std::optional<LiveRecords> own;
  if (live == nullptr && compacted >= 0) {
    ASSIGN_OR_RETURN(own, LiveRecords::At(tx, r));
    live = &*own;
  }
  uint32_t hash = base::Crc32c(0, kKeyBucket);
  RETURN_IF_ERROR(ForEachRecord(tx, [&](const KeyRecord& record) {
    const mvcc::Revision at = record.revision.revision;
    if (at.main > r) return absl::OkStatus();
    // Up to the compaction only live records count, unless there is none at all.
    if (at.main <= compacted && live->size() > 0 && !live->Has(record)) return absl::OkStatus();
    if (at.main == compacted && record.revision.tombstone) return absl::OkStatus();
    hash = base::Crc32c(base::Crc32c(hash, record.stored_key), record.value);
    return absl::OkStatus();
  }));
  return HashKv{.hash = hash, .hash_revision = r, .compact_revision = compacted};
}

absl::StatusOr<HashKv> HashKvOffline(base::Files& files, base::Clock& clock,
                                     const std::string& path, int64_t revision,
                                     const ReadOptions& options) {
  absl::StatusOr<HashKv> hash;
  const auto read = [&](const bolt::ReadTx& tx) {
    return (hash = HashKvOf(tx, revision)).status();
  };
  ASSIGN_OR_RETURN(const OpenedDb opened, OpenAndCheck(files, clock, path, options, nullptr, read));
  if (!opened.has_trailer) RETURN_IF_ERROR(CheckSums(files, *opened.tx));
  return hash;
}

}  // namespace snapshot
