#include "data_watch.h"

#include <cmath>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/files.h"
#include "base/log.h"
#include "base/status.h"
#include "host.h"
#include "member/lost_log.h"
#include "member/stored_log.h"
#include "rescued_db.h"
#include "wal/scan.h"

namespace engram {
namespace {

constexpr base::Duration kDataCheckInterval = std::chrono::seconds(1);
constexpr base::Duration kDataReminderInterval = std::chrono::minutes(1);
constexpr uint64_t kChecksPerMemoryMeasure = 10;

struct DataWatch {
  member::DataPaths paths;
  member::Member& watched;
  std::unique_ptr<base::File> wal_dir;  // open, so that no other directory gets its inode
  prometheus::Gauge& missing;
  prometheus::Gauge& db_disk_free;
  prometheus::Gauge& wal_disk_free;
  std::function<void()> end_clients;
  std::function<void(const absl::Status&)> fatal;
  std::optional<base::Duration> logged_at = std::nullopt;
  uint64_t checks = 0;
  bool rescuing = false;

  void MeasureDisks() const {
    const auto measure = [](const std::string& directory, prometheus::Gauge& gauge) {
      const absl::StatusOr<uint64_t> free = base::PosixFiles().FreeBytes(directory);
      gauge.Set(free.ok() ? static_cast<double>(*free) : std::nan(""));
    };
    measure(base::DirName(paths.db), db_disk_free);
    measure(paths.wal_dir, wal_disk_free);
  }

  // One that cannot be read may be a copy that is still being made.
  bool MayBeOwnOlderLog() const {
    const auto scan = wal::ValidSnapshotRecords(base::PosixFiles(), paths.wal_dir);
    if (!scan.ok() || !scan->has_metadata) return true;
    // Only a restore writes a snapshot from before the first leader's term.
    const bool restored = !scan->snapshots.empty() && scan->snapshots.back().term == 1;
    return scan->metadata.node_id == watched.id() && !restored;
  }

  // A copy of an idle member's files may have everything.
  bool CopyLacksEntries() const {
    const auto scan = wal::ValidSnapshotRecords(base::PosixFiles(), paths.wal_dir);
    return !scan.ok() || scan->state.commit < watched.committed_index();
  }

  // The process stays for as long as it has the only copy.
  void Rescue() {
    const absl::Status rescued = RescueDb(watched);
    if (rescued.ok()) return fatal(CheckNoRescuedDb(watched.options()));
    if (!IsReminderDue()) return;
    LOG_ERROR(
        "an older copy has replaced this member's files, and the later writes cannot be saved yet; "
        "do not stop it, but make room in its data directory",
        {"error", rescued});
  }

  bool IsReminderDue() {
    const base::Duration now = base::SystemClock().Monotonic();
    if (logged_at.has_value() && now - *logged_at < kDataReminderInterval) return false;
    logged_at = now;
    return true;
  }

  void OnLogReplaced() {
    const bool is_alone = watched.membership()->Voters() == std::vector{watched.id()};
    if (!is_alone || !MayBeOwnOlderLog()) return fatal(NoteReplacedLog());
    end_clients();
    if (!CopyLacksEntries()) return fatal(NoteReplacedLog());
    rescuing = true;
    logged_at.reset();
    missing.Set(1);
    Rescue();
  }

  // Only this process knows that the copy lacks what it has acknowledged. With it, the member could
  // elect a leader that lacks those writes too.
  absl::Status NoteReplacedLog() const {
    const std::string what = paths.wal_dir + " was replaced while this member was running";
    if (watched.membership()->Voters().size() == 1 || !MayBeOwnOlderLog())
      return absl::FailedPreconditionError(what +
                                           "; the next start uses the files that are there now");
    absl::Status lost =
        member::LostLogError(what + ", by a copy that may lack acknowledged writes");
    RETURN_IF_ERROR(base::Annotate(member::RememberLostLog(watched.options(), lost), what));
    return lost;
  }

  // Other errors prove nothing, and those of a failing disk reach the member by its own writes.
  void Check() {
    MeasureDisks();
    if (rescuing) return Rescue();
    if (++checks % kChecksPerMemoryMeasure == 0) MeasureMemory();
    base::Files& files = base::PosixFiles();
    const uint64_t written =
        watched.wal().end().sequence;  // first, since a cut may follow the listing
    const auto segments = wal::ListSegments(files, paths.wal_dir);
    if (segments.ok() && !segments->empty() && !wal_dir->IsInPlace().value_or(true) &&
        base::Exists(files, paths.wal_dir)) {
      return OnLogReplaced();
    }

    const bool lacks_log = segments.ok() ? segments->empty() || segments->back().sequence < written
                                         : absl::IsNotFound(segments.status());
    const bool lacks_any = lacks_log || absl::IsNotFound(files.Stat(paths.db).status());
    missing.Set(lacks_any ? 1 : 0);
    if (!lacks_any || !IsReminderDue()) return;
    LOG_ERROR(
        "this member's data was deleted or moved, and will be lost when it stops; move it back, or "
        "run 'engramctl snapshot save' now",
        {"path", lacks_log ? paths.wal_dir : paths.db});
  }
};

}  // namespace

absl::StatusOr<std::unique_ptr<Repeating>> WatchDataFiles(
    member::Member& member, base::Metrics& metrics, std::function<void()> end_clients,
    std::function<void(const absl::Status&)> fatal) {
  const member::DataPaths paths = member::PathsOf(member.options());
  ASSIGN_OR_RETURN(std::unique_ptr<base::File> wal_dir, base::PosixFiles().Open(paths.wal_dir, {}));
  prometheus::Gauge& missing =
      metrics.Gauge("engram_data_files_missing", "1 if the db file or the WAL is not at its path.");
  const auto disk_free = [&metrics](const std::string& disk) -> prometheus::Gauge& {
    return metrics.Gauge("engram_disk_free_bytes", "Free space on the disk of the db or the WAL.",
                         {{"disk", disk}});
  };
  DataWatch watch{.paths = paths,
                  .watched = member,
                  .wal_dir = std::move(wal_dir),
                  .missing = missing,
                  .db_disk_free = disk_free("db"),
                  .wal_disk_free = disk_free("wal"),
                  .end_clients = std::move(end_clients),
                  .fatal = std::move(fatal)};
  watch.MeasureDisks();
  return std::make_unique<Repeating>(kDataCheckInterval, [data = std::move(watch)]() mutable {
    data.Check();
    return kDataCheckInterval;
  });
}

}  // namespace engram
