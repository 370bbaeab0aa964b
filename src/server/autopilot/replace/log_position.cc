#include "replace/log_position.h"

#include <algorithm>
#include <sstream>
#include <utility>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/log.h"
#include "base/random.h"
#include "base/status.h"
#include "member/db_facts.h"
#include "member/fault.h"
#include "member/stored_log.h"

namespace replace {
namespace {

// The keeper leaves a file that begins like the record out of its bundles.
constexpr std::string_view kPositionMagic = "engram-cluster-record position\n";
constexpr uint64_t kPositionBytesMax = 4096;

std::string LogIdPath(const member::MemberOptions& options) {
  return base::JoinPath(member::PathsOf(options).member_dir, "log-id");
}

// Neither file is needed, so one that is missing or damaged only says nothing. A pipe has no size.
std::string TextOrNothing(base::Files& files, const std::string& path) {
  const absl::StatusOr<base::FileInfo> info = files.Stat(path);
  if (!info.ok() || info->size_bytes == 0 || info->size_bytes > kPositionBytesMax) return "";
  return base::ReadFile(files, path).value_or("");
}

// Index 0 if none is recorded for this log. Empty if the log has no id.
std::optional<LogPosition> RecordedPosition(const member::MemberOptions& options) {
  LogPosition own;
  if (!base::ParseHex16(TextOrNothing(*options.files, LogIdPath(options)), &own.log_id))
    return std::nullopt;
  const auto recorded = DecodeLogPosition(TextOrNothing(*options.files, LogPositionPath(options)));
  return recorded.has_value() && recorded->log_id == own.log_id ? *recorded : own;
}

}  // namespace

std::string EncodeLogPosition(const LogPosition& position) {
  const std::string text = fmt::format("{}log {:016x}\nentry {:016x}\n", kPositionMagic,
                                       position.log_id, position.index);
  return text + fmt::format("crc32c {:08x}\n", base::Crc32c(0, text));
}

std::optional<LogPosition> DecodeLogPosition(std::string_view text) {
  LogPosition position;
  std::istringstream lines{std::string(text)};
  for (std::string key, value; std::getline(lines, key, ' ') && std::getline(lines, value);) {
    if (key == "log") base::ParseHexId(value, &position.log_id);
    if (key == "entry") base::ParseHexId(value, &position.index);
  }
  if (EncodeLogPosition(position) != text) return std::nullopt;
  return position;
}

std::string LogPositionPath(const member::MemberOptions& options) {
  return options.cluster_record + ".position";
}

absl::Status CheckNoOlderCopy(const member::MemberOptions& options) {
  if (options.cluster_record.empty() || options.force_new_cluster) return absl::OkStatus();
  const member::DataPaths paths = member::PathsOf(options);
  // First, since a process that still has the lock may still move the position.
  absl::StatusOr<member::DbFacts> db = member::ReadDbFacts(options, paths.db, [&paths] {
    LOG_INFO("db file is flocked by another process, or taking too long", {"path", paths.db});
  });
  const uint64_t reached = RecordedPosition(options).value_or(LogPosition()).index;
  // The start reports files that cannot be read.
  if (!db.ok() || db->index >= reached) return absl::OkStatus();
  const size_t voters = db->membership.Voters().size();  // 0 before its first commit
  const bool is_alone = (voters > 0 ? voters : options.initial_cluster.size()) <= 1;
  const absl::StatusOr<member::StoredLog> stored = member::ReadStoredLog(options, *std::move(db));
  if (!stored.ok() || stored->last_index() >= reached) return absl::OkStatus();
  // It has never had a leader, so it was restored, and put beside the old id.
  if (stored->recovered.state.term <= 1) return absl::OkStatus();

  const std::string text = fmt::format(
      "{} is an older copy, or has lost the end of its log: that ends at entry {}, and this member "
      "has acknowledged writes up to entry {}. Put the newer files back, or {}. To start without "
      "those writes instead, delete {}",
      paths.member_dir, stored->last_index(), reached,
      is_alone ? "move it aside and restore a backup with 'engram-keeper restore' or 'engramutl "
                 "snapshot restore'"
               : "remove the member and add it again with an empty data directory",
      LogPositionPath(options));
  if (is_alone) return absl::FailedPreconditionError(text);
  return member::WithFault(member::Fault::kLostLog, absl::DataLossError(text));
}

absl::Status LogPositionFile::Update(uint64_t last_write_index, uint64_t synced_index) {
  base::Files& files = *options_.files;
  if (!position_.has_value()) {
    std::optional<LogPosition> recorded = RecordedPosition(options_);
    if (!recorded.has_value()) {
      recorded = LogPosition{.log_id = base::SystemRandom().Next()};
      RETURN_IF_ERROR(base::WriteFileAtomically(files, LogIdPath(options_),
                                                fmt::format("{:016x}", recorded->log_id), 0600));
    }
    position_ = recorded;
  }
  // The bound also lowers the position after --force-new-cluster on an older copy.
  const uint64_t index = std::min(std::max(position_->index, last_write_index), synced_index);
  const bool has_moved = std::exchange(position_->index, index) != index;
  const std::string text = EncodeLogPosition(*position_);

  std::unique_ptr<base::File> file = std::move(file_);
  if (file == nullptr || !file->IsInPlace().value_or(false)) {
    const std::string path = LogPositionPath(options_);
    RETURN_IF_ERROR(base::WriteFileAtomically(files, path, text, 0644));
    ASSIGN_OR_RETURN(file, files.Open(path, {.write = true}));
  } else if (has_moved) {
    RETURN_IF_ERROR(file->WriteAt(0, text));
  }
  file_ = std::move(file);
  return absl::OkStatus();
}

}  // namespace replace
