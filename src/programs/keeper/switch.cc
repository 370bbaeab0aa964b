// switch: the members to Engram, to another release, or back to etcd.
#include "ops/switch.h"

#include <fmt/format.h>

#include <utility>

#include "commands.h"
#include "host_job.h"
#include "release_flags.h"

namespace keeper {
namespace {

constexpr FlagSpec kSwitchFlags[] = {
    {.name = "to", .help = "engram (the release in --from), a release such as 0.4.1, or etcd"},
    kFromFlag,
    {.name = kImageFlag.name,
     .help = "the target's image: a name that the nodes pull, or an archive that ends in .tar"},
    kJobHostFlag,
    kSshFlag,
    kJobYesFlag,
    kPrintFlag,
    kJobTimeoutFlag,
};

int RunSwitch(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  absl::StatusOr<ops::HostsRequest> hosts = HostsOfFlags(session);
  if (!hosts.ok()) return Fail(hosts.status());
  const engramctl::FlagSet& flags = session.flags();
  const auto result = ops::Switch(session.context(), {.to = flags.String("to"),
                                                      .from = flags.String(kFromFlag.name),
                                                      .image = flags.String(kImageFlag.name),
                                                      .hosts = *std::move(hosts)});
  if (!result.ok()) return Fail(result.status());
  return EndAndCopyAudit(
      session, PrintJob(session, result->job,
                        fmt::format("{} runs {}.\n", session.cluster->name, result->server),
                        {{"cluster", session.cluster->name}, {"server", result->server}}));
}

}  // namespace

Command SwitchCommand() {
  return {.name = "switch",
          .usage = "[cluster] --to engram|RELEASE|etcd [--from FOLDER] [--yes]",
          .summary = "Move the members to Engram, to a newer release, or back to etcd",
          .flags = kSwitchFlags,
          .run = RunSwitch};
}

}  // namespace keeper
