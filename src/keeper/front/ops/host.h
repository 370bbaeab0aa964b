// What operations need to know of this host, and to prepare on it.
#pragma once

#include <string>

#include "absl/status/status.h"
#include "config/config.h"
#include "ops/context.h"
#include "restore/host_bundles.h"
#include "restore/restore.h"

namespace ops {

// Once per process, before anything is written: lets root share the state directory and the stores
// with a daemon of another user, and removes decrypted data that a killed command left.
void PrepareStateDir(repository::Environment env, const config::Config& config);

// Whether a shell finds the program.
bool IsOnPath(const std::string& program);

// From /, without ".", ".." or a trailing slash. Empty stays empty.
std::string AbsolutePath(const std::string& path);

restore::ThisHost ThisHostOf(const Context& context);

// Checks the directories of `options` and sets its owner; `owner` is the value of --owner.
absl::Status PrepareDirectories(const Context& context, const std::string& owner,
                                restore::Options* options);
// Gives directories that existed before the restore the mode 0700, which etcd expects.
void RestrictDirectories(const Context& context, const restore::Options& options);

}  // namespace ops
