// protect: a keeper on each node of a cluster, and a passed drill, from the operator's machine.
#include "protect.h"

#include <fmt/format.h>

#include "commands.h"
#include "host_job.h"
#include "ops/protect.h"
#include "release_flags.h"
#include "source.h"
#include "text/escape.h"

namespace keeper {
namespace {

constexpr FlagSpec kProtectFlags[] = {
    kJobHostFlag,
    {.name = "store",
     .help = "where backups go: s3://BUCKET/PREFIX, or a folder of the nodes (repeatable)"},
    kStoreOption,
    {.name = "name",
     .default_value = "etcd",
     .help = "the cluster's name in the kit and the store"},
    {.name = "kit",
     .default_value = "recovery-kit",
     .help = "the recovery kit on this machine; it is made if it does not exist"},
    {.name = "policy",
     .help = "dev, staging, production or critical (default: the other keepers', or production)"},
    {.name = "listen",
     .help = "the address of the metrics; a node's address stands for each node's own"},
    kFromFlag,
    kImageFlag,
    kGoneFlag,
    kSshFlag,
    kJobYesFlag,
    kPrintFlag,
    kJobTimeoutFlag,
};

std::string ProtectedText(const std::string& cluster, const ops::ProtectResult& result) {
  const std::string kit = text::ShellQuote(result.kit_path);
  std::string out =
      fmt::format("{} is protected by {}.\n", cluster, Counted(result.keepers, "keeper"));
  if (result.job.run.end == engine::Outcome::End::kNothingToDo) return "\n" + out;
  return out +
         fmt::format(
             "\nKeep {0} outside the cluster, for example in a password manager, with the "
             "credentials of the stores.\nIf the nodes are lost, nothing else can decrypt the "
             "backups. This shows the state of every cluster in it:\n"
             "  engram-keeper status --kit {0}\n",
             kit);
}

int RunProtect(const Invocation& invocation) {
  Session session;
  if (const int begun = Begin(invocation, &session, 0); begun != kOk) return begun;
  const engramctl::FlagSet& flags = session.flags();
  if (const absl::Status one = CheckOneKit(invocation); !one.ok()) return Fail(one);
  const auto hosts = HostsOfFlags(session);
  if (!hosts.ok()) return Fail(hosts.status());
  const ops::ProtectRequest request{.hosts = *hosts,
                                    .cluster = flags.String("name"),
                                    .stores = StoresOfFlags(invocation),
                                    .kit = flags.String("kit"),
                                    .policy = flags.String("policy"),
                                    .listen = flags.String("listen"),
                                    .from = flags.String(kFromFlag.name),
                                    .image = flags.String(kImageFlag.name)};
  if (flags.Changed("config") || request.kit.empty() || request.stores.empty() ||
      (hosts->hosts.empty() && hosts->named.empty())) {
    return Fail(kUsage,
                "protect: give --host with one node of the cluster and --store, and no --config");
  }
  const auto result = ops::Protect(session.env, request, session.messages);
  if (!result.ok()) return Fail(result.status());
  return PrintJob(session, result->job, ProtectedText(request.cluster, *result),
                  {{"cluster", request.cluster},
                   {"keepers", result->keepers},
                   {"recovery_kit", result->kit_path}});
}

}  // namespace

Command ProtectCommand() {
  return {.name = "protect",
          .usage = "--host NODE --store s3://BUCKET/PREFIX|PATH [--name NAME] [--kit FILE]",
          .summary = "Start a keeper on each node of a cluster over ssh, and test its backups",
          .flags = kProtectFlags,
          .run = RunProtect};
}

}  // namespace keeper
