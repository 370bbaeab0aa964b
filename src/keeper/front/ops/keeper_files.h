// Reads and changes the files of a keeper on this machine, for keeper_keys.h. Blocking; any thread.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "ops/keeper_keys.h"

namespace ops {

absl::StatusOr<FoundKeeper> ReadKeeperFiles(repository::Environment env,
                                            const std::string& config_path);

// kUnsafe while its daemon runs, which would go on with what it has read.
absl::Status CheckKeeperIsStopped(repository::Environment env, const config::Config& config);

// Each file keeps its owner.
absl::Status ApplyKeeperChange(repository::Environment env, const FoundKeeper& keeper,
                               const KeeperChange& change);

}  // namespace ops
