// What `restore`, `plan` and `apply` share. Main thread only.
#pragma once

#include <optional>
#include <string>

#include "commands.h"
#include "restore/owner.h"

namespace keeper {

inline constexpr FlagSpec kWalDirFlag = {.name = "wal-dir",
                                         .help = "the member's WAL directory, if it has its own"};
inline constexpr FlagSpec kOwnerFlag = {
    .name = "owner",
    .help = "USER[:GROUP] that the server runs as (default, for root: the directory's owner)"};
inline constexpr FlagSpec kUnprovenFlag = {
    .name = "unproven",
    .type = FlagType::kBool,
    .help = "restore even if no digest proves the result, or users or roles had changed"};

// ", owned by etcd".
std::string OwnerText(const std::optional<restore::Owner>& owner);

// Prints the plan that `recover` would carry out with these flags.
int PrintRecoverPlan(const Session& session);

}  // namespace keeper
