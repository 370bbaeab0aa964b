// chart secret, chart backups: what the keepers in the pods of the Helm chart need.
#include "chart.h"

#include <fmt/format.h>

#include <chrono>
#include <cstdlib>
#include <future>

#include "base/status.h"
#include "base/time_text.h"
#include "ops/chart_backups.h"
#include "ops/chart_secret.h"
#include "source.h"

namespace keeper {
namespace {

constexpr std::chrono::seconds kChartBackupsLimit(25);

constexpr FlagSpec kChartSecretFlags[] = {
    {.name = "kit", .help = "the recovery kit on this machine; it is made if it does not exist"},
    {.name = "name", .help = "the cluster's name in the kit and the store"},
    {.name = "store", .help = "where backups go: s3://BUCKET/PREFIX (default: as in the kit)"},
    kStoreOption,
    {.name = "policy", .help = "dev, staging, production or critical (default: production)"},
    {.name = "secret", .default_value = "engram-keeper", .help = "the name of the Secret"},
    {.name = "rotate", .type = FlagType::kBool, .help = "replace the cluster's keys first"},
    {.name = "stolen",
     .type = FlagType::kBool,
     .help = "with --rotate: also replace the kit, and revoke the keys of all its clusters"},
};

int RunChartSecret(const Invocation& invocation) {
  Session session;
  if (const int begun = Begin(invocation, &session, 0); begun != kOk) return begun;
  const engramctl::FlagSet& flags = session.flags();
  if (const absl::Status one = CheckOneKit(invocation); !one.ok()) return Fail(one);
  ops::ChartSecretRequest request{.kit = flags.String("kit"),
                                  .cluster = flags.String("name"),
                                  .stores = StoresOfFlags(invocation),
                                  .bucket_options = flags.List(kStoreOption.name),
                                  .policy = flags.String("policy"),
                                  .secret = flags.String("secret")};
  if (flags.Changed("config") || request.kit.empty() || request.cluster.empty())
    return Fail(kUsage, "chart secret: give --kit and --name, and no --config");
  if (flags.Bool("stolen") && !flags.Bool("rotate")) return Fail(kUsage, "--stolen needs --rotate");
  if (flags.Bool("rotate"))
    request.renewal = flags.Bool("stolen") ? ops::Renewal::kStolen : ops::Renewal::kRoutine;
  const auto manifest = ops::ChartSecret(session.env, request, session.messages);
  if (!manifest.ok()) return Fail(manifest.status());
  Emit(*manifest);
  return kOk;
}

int RunChartBackups(const Invocation& invocation) {
  Session session;
  if (const int opened = OpenForCluster(invocation, &session); opened != kOk) return opened;
  const ops::Context context = session.context();
  auto looking = std::async(std::launch::async, [&] { return ops::FindChartBackups(context); });
  if (looking.wait_for(kChartBackupsLimit) != std::future_status::ready) {
    // Nothing interrupts the lookup of a name, and the command has written nothing.
    std::_Exit(Fail(kUnreachable, fmt::format("the store could not be read within {} seconds",
                                              kChartBackupsLimit.count())));
  }
  const absl::StatusOr<ops::ChartBackups> found = looking.get();
  if (!found.ok()) return FailForPod(found.status());
  if (found->kind == ops::ChartBackups::kExist) {
    Emit(fmt::format("until {} {} {}\n", base::Rfc3339(found->end, 0), found->revision,
                     found->auth_revision));
  } else {
    Emit(found->kind == ops::ChartBackups::kLive ? "live\n" : "none\n");
  }
  return kOk;
}

}  // namespace

int FailForPod(const absl::Status& status) {
  std::string line;
  for (const char c : base::Message(status)) {
    const bool blank = c == '\n' || c == ' ';
    if (!blank || !line.ends_with(' ')) line += blank ? ' ' : c;
  }
  AuditEnd(ops::ExitOf(status));  // it may warn
  return Fail(ops::ExitOf(status), line);
}

Command ChartCommand() {
  return {
      .name = "chart",
      .usage = "<command>",
      .summary = "Set up the keepers of a release of the Helm chart",
      .commands = {{.name = "secret",
                    .usage = "--kit FILE --name NAME [--store s3://BUCKET/PREFIX]",
                    .summary = "Print the Secret with the keepers' configuration and keys",
                    .flags = kChartSecretFlags,
                    .run = RunChartSecret},
                   {.name = "backups",
                    .usage = "",
                    .summary = "Tell a pod without data whether there are backups, and until when",
                    .run = RunChartBackups}},
      .run = RunGroup};
}

}  // namespace keeper
