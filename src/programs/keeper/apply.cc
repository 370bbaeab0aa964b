// apply: restores this host's member of the cluster that a plan describes.
#include "ops/apply.h"

#include <fmt/format.h>

#include <cstdio>

#include "base/status.h"
#include "commands.h"
#include "recover/plan_file.h"
#include "restoring.h"
#include "text/escape.h"

namespace keeper {
namespace {

constexpr FlagSpec kApplyFlags[] = {
    {.name = "plan", .help = "the file that `plan --out` wrote; - reads standard input"},
    {.name = "name", .help = "the name of this host's member in the plan"},
    {.name = "data-dir", .help = "the member's data directory (default: the plan's)"},
    kWalDirFlag,
    kOwnerFlag,
    {.name = "move-old",
     .type = FlagType::kBool,
     .help = "move the old member and its WAL to before-TOKEN inside their directories"},
    {.name = "wait",
     .type = FlagType::kDuration,
     .default_value = "0s",
     .help = "how long to wait for the old members to stop"},
    kUnprovenFlag,
};

absl::StatusOr<std::string> ReadPlan(base::Files& files, const std::string& path) {
  if (path != "-") return base::ReadFile(files, path);
  // One byte too many, so that the parser reports the limit.
  std::string json(recover::kPlanBytesMax + 1, '\0');
  json.resize(std::fread(json.data(), 1, json.size(), stdin));
  return json;
}

int RunApply(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  const engramctl::FlagSet& flags = session.flags();
  if (flags.String("plan").empty() || flags.String("name").empty()) {
    return Fail(kUsage, "apply: give --plan FILE and --name MEMBER");
  }
  const auto plan = ReadPlan(session.env.files, flags.String("plan"));
  if (!plan.ok()) return Fail(kUsage, base::Message(plan.status()));

  const auto result = ops::Apply(session.context(), {.plan_json = *plan,
                                                     .plan_origin = flags.String("plan"),
                                                     .member = flags.String("name"),
                                                     .data_dir = flags.String("data-dir"),
                                                     .wal_dir = flags.String("wal-dir"),
                                                     .owner = flags.String("owner"),
                                                     .move_old = flags.Bool("move-old"),
                                                     .wait = flags.Duration("wait"),
                                                     .unproven = flags.Bool("unproven")});
  if (!result.ok()) return Fail(result.status());
  AuditRestored(fmt::format("revision {}", result->revision));
  return Print(session, ops::ToJson(*result), [&] {
    return fmt::format(
        "ready      {} holds member {} of cluster {:x} at revision {} (bumped to {}){}\n",
        text::Escape(result->data_dir), text::Escape(result->report.name),
        result->report.cluster_id, result->revision, result->report.bumped_to,
        OwnerText(result->owner));
  });
}

}  // namespace

Command ApplyCommand() {
  return {.name = "apply",
          .usage = "[cluster] --plan FILE --name MEMBER",
          .summary = "Restore this host's member according to a plan",
          .flags = kApplyFlags,
          .run = RunApply};
}

}  // namespace keeper
