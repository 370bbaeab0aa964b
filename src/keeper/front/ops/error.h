// Errors that carry the exit status of docs/keeper/commands.md. Pure functions, thread-safe.
#pragma once

#include <string_view>

#include "absl/status/status.h"

namespace ops {

enum Exit : int {
  kOk = 0,
  kUsage = 1,        // invalid usage or configuration
  kUnreachable = 2,  // a cluster or store
  kDamaged = 3,
  kGap = 4,  // the backups do not have the requested point
  kKey = 5,  // a key is wrong or missing
  kUnsafe = 6,
  kUnproven = 7,  // not proven, suspect or not protected
};

// An error whose ExitOf is `exit`. Requires exit != kOk.
absl::Status Failure(Exit exit, std::string_view message);
// The same with the message of `status`; OK stays OK.
absl::Status WithExit(Exit exit, const absl::Status& status);

// The exit status of any status. Those of the lower layers are mapped by their code: a timeout is
// kUnreachable, DataLoss is kDamaged, PermissionDenied is kKey, and the unknown is kUsage.
Exit ExitOf(const absl::Status& status);

// For the errors of restore::Run: an occupied directory is kUnsafe, a failed proof kUnproven.
absl::Status RestoreFailure(const absl::Status& status);

}  // namespace ops
