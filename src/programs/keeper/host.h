// What the commands that restore need to know of this host. Main thread only.
#pragma once

#include <string>

#include "absl/status/status.h"
#include "commands.h"
#include "restore/host_bundles.h"
#include "restore/restore.h"

namespace keeper {

inline constexpr FlagSpec kWalDirFlag = {.name = "wal-dir",
                                         .help = "the member's WAL directory, if it has its own"};
inline constexpr FlagSpec kOwnerFlag = {
    .name = "owner",
    .help = "USER[:GROUP] that the server runs as (default, for root: the directory's owner)"};

// Before anything is written: lets root share the state directory and the stores with a daemon of
// another user, and removes decrypted data that a killed command left.
void PrepareStateDir(const Session& session);

// Whether a shell finds the program.
bool IsOnPath(const std::string& program);

restore::ThisHost ThisHostOf(const Session& session);

// Checks the directories of `options` and sets its owner; `owner` is the value of --owner.
absl::Status PrepareDirectories(const Session& session, const std::string& owner,
                                restore::Options* options);
// Gives directories that were there before the restore the mode 0700, which etcd expects.
void RestrictDirectories(const restore::Options& options);
// ", owned by etcd".
std::string OwnerText(const restore::Options& options);

}  // namespace keeper
