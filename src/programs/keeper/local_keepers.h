// `keys rotate`, `keys upgrade` and `store move` for keepers that ssh does not reach as a cluster's
// nodes: a central one, or any whose files this machine has. Nothing is restarted. Main thread
// only.
#pragma once

#include "commands.h"
#include "ops/rotation.h"

namespace keeper {

inline constexpr FlagSpec kKeeperFlag = {
    .name = "keeper", .help = "the keeper.yaml of a stopped keeper on this machine (repeatable)"};
inline constexpr FlagSpec kLeaveFlag = {.name = "from",
                                        .help = "the store to leave, if the cluster has several"};
inline constexpr FlagSpec kToOptionFlag = {
    .name = "to-option",
    .type = FlagType::kStringList,
    .help = "a setting of the new store as KEY=VALUE, such as endpoint=URL"};

// The commands also have --yes.
int RotateLocalKeepers(const Invocation& invocation, ops::Renewal why);
int MoveLocalKeepers(const Invocation& invocation);

}  // namespace keeper
