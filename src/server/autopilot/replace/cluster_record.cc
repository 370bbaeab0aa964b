#include "replace/cluster_record.h"

#include <filesystem>
#include <sstream>
#include <system_error>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/go_text.h"
#include "base/log.h"
#include "base/status.h"
#include "member/stored_log.h"
#include "replace/journal.h"
#include "wal/scan.h"

namespace replace {
namespace {

// The keeper leaves a file that begins so out of its bundles.
constexpr std::string_view kRecordMagic = "engram-cluster-record ";
constexpr uint64_t kRecordBytesMax = 1 << 20;

absl::StatusOr<std::string> ReadRecordFile(const member::MemberOptions& options) {
  ASSIGN_OR_RETURN(const base::FileInfo info, options.files->Stat(options.cluster_record));
  if (info.is_directory || info.size_bytes > kRecordBytesMax)
    return absl::FailedPreconditionError("it is a directory, or larger than 1 MiB");
  if (std::error_code unknown; std::filesystem::is_other(options.cluster_record, unknown))
    return absl::FailedPreconditionError("it is a device, a pipe or a socket");
  // A record is written atomically, so an empty file is somebody's placeholder.
  if (info.size_bytes == 0) return absl::NotFoundError("it is empty");
  return base::ReadFile(*options.files, options.cluster_record);
}

}  // namespace

ClusterRecord ClusterRecordOf(std::string_view name, uint64_t cluster_id, uint64_t member_id,
                              const cluster::Membership::View& membership) {
  ClusterRecord record{.name = base::GoQuote(name), .cluster_id = cluster_id, .peer_urls = {}};
  for (const auto& [id, other] : membership.members) {
    for (const std::string& url : other.peer_urls) {
      if (id != member_id && IsUsableUrl(url) && record.peer_urls.size() < kPeerUrlsMax)
        record.peer_urls.insert(url);
    }
  }
  return record;
}

std::string EncodeClusterRecord(const ClusterRecord& record) {
  std::string text =
      fmt::format("{}1\nmember {}\ncluster {:x}\n", kRecordMagic, record.name, record.cluster_id);
  for (const std::string& url : record.peer_urls) text += fmt::format("peer {}\n", url);
  return text + fmt::format("crc32c {:08x}\n", base::Crc32c(0, text));
}

std::optional<ClusterRecord> DecodeClusterRecord(std::string_view text) {
  ClusterRecord record;
  std::istringstream lines{std::string(text)};
  for (std::string key, value; std::getline(lines, key, ' ') && std::getline(lines, value);) {
    if (key == "member") record.name = value;
    if (key == "cluster") base::ParseHexId(value, &record.cluster_id);
    if (key == "peer") record.peer_urls.insert(value);
  }
  if (EncodeClusterRecord(record) != text) return std::nullopt;
  return record;
}

absl::Status WriteClusterRecord(const member::MemberOptions& options, const ClusterRecord& record) {
  const std::string text = EncodeClusterRecord(record);
  const absl::StatusOr<std::string> old = ReadRecordFile(options);
  if (old.ok() && *old == text) return absl::OkStatus();
  if (!absl::IsNotFound(old.status())) {
    RETURN_IF_ERROR(old.status());
    if (!old->starts_with(kRecordMagic))
      return absl::FailedPreconditionError(
          "the file is no cluster record; delete it, or name another");
  }
  return base::WriteFileAtomically(*options.files, options.cluster_record, text, 0644);
}

std::optional<std::set<std::string>> RecordedPeers(const member::MemberOptions& options) {
  if (options.cluster_record.empty() || options.join_existing) return std::nullopt;
  // No record was ever written there, and nobody must be told to delete it. Writing reports it.
  if (const auto info = options.files->Stat(options.cluster_record);
      info.ok() && info->is_directory)
    return std::nullopt;
  const absl::StatusOr<std::string> text = ReadRecordFile(options);
  if (absl::IsNotFound(text.status())) return std::nullopt;
  const std::optional<ClusterRecord> record = DecodeClusterRecord(text.value_or(""));
  if (!record.has_value()) {
    LOG_WARN("cannot read the cluster record, so this member founds no cluster",
             {"path", options.cluster_record},
             {"error", text.ok() ? absl::DataLossError("it is damaged") : text.status()});
    return std::set<std::string>();
  }
  if (record->name != base::GoQuote(options.name)) return std::nullopt;
  return record->peer_urls;
}

absl::Status CheckMayFound(const member::MemberOptions& options) {
  // The start reports a log that cannot be listed.
  if (wal::HasLog(*options.files, member::PathsOf(options).wal_dir).value_or(true) ||
      !RecordedPeers(options).has_value())
    return absl::OkStatus();
  return base::MakeStatus(
      absl::StatusCode::kFailedPrecondition,
      "{} holds no log, but this member has belonged to a cluster. Put its data back, remove the "
      "member and add it again, or restore a backup with 'engram-keeper restore' or 'engramutl "
      "snapshot restore'. To found an empty cluster instead, delete {}",
      options.data_dir, options.cluster_record);
}

}  // namespace replace
