// `restore --snapshot-file`: a restore point as the file that `etcdctl snapshot save` writes.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "ops/restore.h"

namespace ops {

// As Restore, without the directories of `request`. It works in PATH.restoring. The file appears
// whole or not at all, and replaces nothing (kUnsafe).
absl::StatusOr<RestoreResult> RestoreSnapshotFile(const Context& context, RestoreRequest request,
                                                  const std::string& path);

// The last step of that: appends its SHA-256 to the db file, and moves it to `path`, durably.
absl::Status PublishSnapshotFile(base::Files& files, const std::string& db_path,
                                 const std::string& path);

}  // namespace ops
