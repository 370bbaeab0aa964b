// plan: prints the runbook that recovers a cluster.
#include "commands.h"
#include "ops/recover_by_hand.h"
#include "restoring.h"

namespace keeper {
namespace {

constexpr FlagSpec kPlanFlags[] = {
    {.name = "to", .type = FlagType::kString, .default_value = "latest", .help = kPointHelp},
    kTimelineFlag,
    {.name = "members", .help = "the new cluster, name=peer-url,... (default: as in the backup)"},
    {.name = "data-dir",
     .help = "each member's data directory (default: as in its etcd manifest, or /var/lib/etcd)"},
    kWalDirFlag,
    kOwnerFlag,
    {.name = "out", .help = "also write the plan into this file, for `apply`"},
    {.name = "ssh", .help = "inspect the hosts with this command, and print the plan of `recover`"},
    {.name = "host", .help = "as for `recover`, whose plan is then printed (repeatable)"},
    {.name = "gone", .help = "as for `recover`, whose plan is then printed (repeatable)"},
};

int RunPlan(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  const engramctl::FlagSet& flags = session.flags();
  if (Given(flags, "ssh") || Given(flags, "host") || Given(flags, "gone")) {
    for (const std::string flag : {"members", "data-dir", "wal-dir", "owner", "out"}) {
      if (Given(flags, flag))
        return Fail(kUsage, "plan: --" + flag + " does not go with --ssh, --host and --gone");
    }
    return PrintRecoverPlan(session);
  }
  const auto result =
      ops::PlanByHand(session.context(), {.point = PointOfFlags(flags, "to"),
                                          .point_given = Given(flags, "to"),
                                          .members = flags.String("members"),
                                          .host = {.data_dir = flags.String("data-dir"),
                                                   .wal_dir = flags.String("wal-dir"),
                                                   .owner = flags.String("owner")},
                                          .save_survivor = true,
                                          .out_file = flags.String("out")});
  if (!result.ok()) return Fail(result.status());
  return Print(session, recover::PrintoutJson(*result),
               [&] { return recover::PrintoutText(*result); });
}

}  // namespace

Command PlanCommand() {
  return {.name = "plan",
          .usage = "[cluster] [--to REVISION|TIME] [--members name=peer-url,...]",
          .summary = "Print the runbook that recovers a lost cluster, or rolls one back",
          .flags = kPlanFlags,
          .run = RunPlan};
}

}  // namespace keeper
