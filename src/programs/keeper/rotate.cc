// keys rotate, keys upgrade, store move.
#include "rotate.h"

#include "local_keepers.h"

namespace keeper {
namespace {

constexpr FlagSpec kProceedFlag = {
    .name = "yes", .type = FlagType::kBool, .help = "do it; without it, only show the plan"};
constexpr FlagSpec kRotateFlags[] = {
    {.name = "stolen",
     .type = FlagType::kBool,
     .help = "a node or the kit was stolen: revoke all earlier keys, and write a new kit"},
    kKeeperFlag,
    kProceedFlag,
};
constexpr FlagSpec kUpgradeFlags[] = {kKeeperFlag, kProceedFlag};
constexpr FlagSpec kMoveFlags[] = {kLeaveFlag, kToOptionFlag, kKeeperFlag, kProceedFlag};

int RunRotate(const Invocation& invocation) {
  return RotateLocalKeepers(invocation, invocation.flags->Bool("stolen") ? ops::Renewal::kStolen
                                                                         : ops::Renewal::kRoutine);
}

int RunUpgrade(const Invocation& invocation) {
  return RotateLocalKeepers(invocation, ops::Renewal::kUpgrade);
}

}  // namespace

Command RotateCommand() {
  return {.name = "rotate",
          .usage = "[cluster] --kit FILE [--stolen]",
          .summary = "Give every keeper new keys",
          .flags = kRotateFlags,
          .run = RunRotate};
}

Command UpgradeCommand() {
  return {.name = "upgrade",
          .usage = "[cluster] --kit FILE",
          .summary = "Give a recovery kit of release 0.3 its signing key",
          .flags = kUpgradeFlags,
          .run = RunUpgrade};
}

Command StoreCommand() {
  return {.name = "store",
          .usage = "<command>",
          .summary = "Move the backups to another store",
          .commands = {{.name = "move",
                        .usage = "[cluster] <new store> --kit FILE",
                        .summary = "Copy all backups to another store, and let every keeper use it",
                        .flags = kMoveFlags,
                        .run = MoveLocalKeepers}},
          .run = RunGroup};
}

}  // namespace keeper
