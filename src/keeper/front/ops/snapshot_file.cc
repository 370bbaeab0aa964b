#include "ops/snapshot_file.h"

#include "base/status.h"
#include "ops/host.h"
#include "restore/destination.h"
#include "snapshot/trailer.h"

namespace ops {

absl::Status PublishSnapshotFile(base::Files& files, const std::string& db_path,
                                 const std::string& path) {
  ASSIGN_OR_RETURN(const auto file, files.Open(db_path, {.write = true}));
  RETURN_IF_ERROR(snapshot::AppendTrailer(*file));
  RETURN_IF_ERROR(file->Sync());
  RETURN_IF_ERROR(files.RenameNew(db_path, path));
  return files.SyncDirectory(base::DirName(path));
}

absl::StatusOr<RestoreResult> RestoreSnapshotFile(const Context& context, RestoreRequest request,
                                                  const std::string& path) {
  base::Files& files = context.env.files;
  const std::string target = AbsolutePath(path);
  if (base::Exists(files, target)) {
    return Failure(kUnsafe, path + " exists already: give the name of a new file");
  }
  const auto work = restore::Destination::Open(files, {.data_dir = target});
  if (!work.ok()) return RestoreFailure(work.status());
  // A whole member is restored, so that the file has the revision bump whoever restores it.
  request.options.data_dir = (*work)->built_data_dir();
  ASSIGN_OR_RETURN(RestoreResult result, Restore(context, request));
  RETURN_IF_ERROR(RestoreFailure(PublishSnapshotFile(
      files, base::JoinPath(request.options.data_dir, "member/snap/db"), target)));
  return result;
}

}  // namespace ops
