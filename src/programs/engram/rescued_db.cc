#include "rescued_db.h"

#include <algorithm>
#include <memory>
#include <string>

#include "base/files.h"
#include "base/sha256.h"
#include "base/status.h"
#include "member/replaced_dir.h"
#include "mvcc/backend.h"
#include "replace/log_position.h"

namespace engram {
namespace {

constexpr uint64_t kRescuePieceBytes = 1 << 20;

std::string RescuedDbPath(const member::MemberOptions& options) {
  return base::JoinPath(base::JoinPath(options.data_dir, member::kReplacedDirName), "rescued.db");
}

absl::Status WriteSnapshotFile(const mvcc::BackendImage& image, base::Files& files,
                               const std::string& path) {
  ASSIGN_OR_RETURN(const std::unique_ptr<base::File> file,
                   files.Open(path, {.write = true, .create = true, .truncate = true}));
  // Fails at once on a full disk, instead of filling it at each attempt.
  RETURN_IF_ERROR(file->Allocate(image.size_bytes()));
  base::Sha256Stream hash;
  std::string piece;
  for (uint64_t at = 0; at < image.size_bytes(); at += piece.size()) {
    piece.resize(std::min(kRescuePieceBytes, image.size_bytes() - at));
    RETURN_IF_ERROR(image.Read(at, piece.data(), piece.size()));
    hash.Update(piece);
    RETURN_IF_ERROR(file->WriteAt(at, piece));
  }
  const base::Digest digest = hash.Peek();
  RETURN_IF_ERROR(file->WriteAt(image.size_bytes(), base::DigestBytes(digest)));
  return file->Sync();
}

}  // namespace

absl::Status RescueDb(member::Member& member) {
  base::Files& files = *member.options().files;
  const std::string path = RescuedDbPath(member.options());
  const std::string partial = path + ".part";
  RETURN_IF_ERROR(base::MakeDirectoriesDurably(files, base::DirName(path), 0700));
  ASSIGN_OR_RETURN(const std::unique_ptr<mvcc::BackendImage> image, member.backend().Image());
  if (absl::Status written = WriteSnapshotFile(*image, files, partial); !written.ok()) {
    written.Update(files.Remove(partial));
    return written;
  }
  RETURN_IF_ERROR(files.Rename(partial, path));
  return files.SyncDirectory(base::DirName(path));
}

absl::Status CheckNoRescuedDb(const member::MemberOptions& options) {
  const std::string path = RescuedDbPath(options);
  if (!base::Exists(*options.files, path)) return absl::OkStatus();
  return base::MakeStatus(
      absl::StatusCode::kFailedPrecondition,
      "this member's files were replaced by an older copy while it was running. {} has all "
      "acknowledged writes. Move {} aside, and restore that file from there with 'engramutl "
      "snapshot restore' and this member's --data-dir, --name, --initial-cluster and "
      "--initial-advertise-peer-urls. To start on the older copy instead, delete that file{}",
      path, options.data_dir,
      options.cluster_record.empty() ? "" : " and " + replace::LogPositionPath(options));
}

}  // namespace engram
