// recover: brings a cluster back on its hosts, and checks it.
#include "ops/recover.h"

#include <fmt/format.h>
#include <signal.h>
#include <unistd.h>

#include <cstdio>
#include <iostream>

#include "base/status.h"
#include "base/time_text.h"
#include "commands.h"
#include "ops/command_target.h"
#include "ops/kit.h"
#include "ops/plan.h"
#include "restoring.h"
#include "text/escape.h"

namespace keeper {
namespace {

constexpr FlagSpec kRecoverFlags[] = {
    {.name = "to",
     .help = "roll back to this revision or time; `latest` restores in case of doubt"},
    kTimelineFlag,
    kUnprovenFlag,
    {.name = "host",
     .help = "NAME=SSH-DESTINATION: where a member is; a new host declares the old one gone "
             "(repeatable)"},
    {.name = "gone", .help = "go on without this member, whose host is gone for good (repeatable)"},
    {.name = "ssh", .help = "the command that is given a destination and a command line to run"},
    {.name = "yes", .type = FlagType::kBool, .help = "carry out the plan without asking"},
    {.name = "check", .type = FlagType::kBool, .help = "only check the members and Kubernetes"},
    {.name = "rehearsal",
     .type = FlagType::kBool,
     .help = "restore a copy on the spare hosts of --host, and leave the stores alone"},
    {.name = "history", .type = FlagType::kBool, .help = "list past recoveries and checks"},
    {.name = "timeout",
     .type = FlagType::kDuration,
     .default_value = "5m",
     .help = "how long to wait for each thing that stops, starts or renews"},
};

absl::StatusOr<recover::Placement> PlacementOfFlags(const Invocation& invocation) {
  recover::Placement placement;
  for (const std::string& name : AllValues(invocation, "gone")) placement.gone.insert(name);
  for (const std::string& pair : AllValues(invocation, "host")) {
    const size_t equals = pair.find('=');
    const std::string name = pair.substr(0, equals);
    if (equals == 0 || equals == std::string::npos || equals + 1 == pair.size()) {
      return absl::InvalidArgumentError(fmt::format("--host {}: give NAME=SSH-DESTINATION", pair));
    }
    if (placement.gone.contains(name) ||
        !placement.hosts.emplace(name, pair.substr(equals + 1)).second) {
      return absl::InvalidArgumentError(fmt::format("--host {}: that member is named twice", pair));
    }
  }
  return placement;
}

// Standard output is left to the result if that is for a script.
void Tell(const Session& session, const std::string& lines) {
  std::FILE* const to = session.output == Output::kTable ? stdout : stderr;
  fmt::print(to, "{}", lines);
  (void)std::fflush(to);  // main() checks standard output
}

bool Confirm(const Session& session, const std::string& plan) {
  Tell(session, plan + "\n");
  if (session.flags().Bool("yes")) return true;
  if (::isatty(STDIN_FILENO) != 1) return false;
  Tell(session, "Go on? Type yes: ");
  std::string answer;
  return std::getline(std::cin, answer) && answer == "yes";
}

int PrintHistory(const Session& session) {
  const ops::Context context = session.context();
  const auto backups = ops::OpenBackups(context, ops::Purpose::kInspect);
  if (!backups.ok()) return Fail(backups.status());
  const nlohmann::json reports = ops::RecoveryHistory(context, *backups);
  return Print(session, reports, [&] {
    std::vector<std::vector<std::string>> rows = {
        {"BEGAN", "ACTION", "RESULT", "RTO", "RPO AT MOST", "BY"}};
    for (nlohmann::json report : reports) {
      const auto words = [&](const char* name) {
        return report[name].is_string() ? report[name].get<std::string>() : "-";
      };
      const auto span = [&](const char* name) {
        if (!report[name].is_number()) return std::string("-");
        return SpanText(std::chrono::duration_cast<base::Duration>(
            std::chrono::duration<double>(report[name].get<double>())));
      };
      rows.push_back({TimeText(base::ParseRfc3339(words("began")).value_or(base::Duration(0))),
                      words("action"), report["passed"] == true ? "passed" : "FAILED",
                      span("rto_seconds"), span("rpo_seconds"), words("by")});
    }
    return Table(rows);
  });
}

int PrintStepsInstead(const Session& session, const absl::Status& why,
                      const ops::PointRequest& point) {
  const auto plan = ops::Plan(
      session.context(),
      {.point = point, .point_given = Given(session.flags(), "to"), .save_survivor = true});
  if (plan.ok()) Print(session, ops::ToJson(*plan), [&] { return ops::ToText(*plan); });
  return Fail(kUsage,
              fmt::format("{}; nothing was changed: {}", base::Message(why),
                          plan.ok() ? "follow the steps above" : base::Message(plan.status())));
}

std::string RecoverText(const Session& session, const ops::RecoverResult& result) {
  if (!result.report.has_value()) {
    return result.outcome.ok() ? recover::PlanText(result.plan, session.cluster->name) : "";
  }
  return "\n" +
         recover::ReportText(*result.report, ops::ReadingCommand(session.context(), "recover"));
}

// Returns the path of the new kit, or nothing.
std::string RenewKitFor(const Session& session, const std::vector<std::string>& new_signers) {
  if (new_signers.empty()) return "";
  const auto path = ops::RenewKit(session.context(), new_signers);
  if (path.ok()) return *path;
  for (const std::string& signer : new_signers) {
    Warn(
        fmt::format("the keepers have a new key, and no new recovery kit could be written ({}): "
                    "add the line `# signer: {}` to your kit, below its other signers",
                    base::Message(path.status()), signer));
  }
  return "";
}

std::string NewKitText(const std::string& path) {
  if (path.empty()) return "";
  return fmt::format(
      "\nThe keepers have new keys, so the old recovery kit does not cover new backups.\n"
      "Store this one in its place: {}\n",
      text::Escape(path));
}

int RunRecover(const Invocation& invocation) {
  Session session;
  if (const int opened = OpenForCluster(invocation, &session); opened != kOk) return opened;
  const engramctl::FlagSet& flags = session.flags();
  const bool has_point = Given(flags, "to") || Given(flags, "timeline");
  if (has_point + flags.Bool("check") + flags.Bool("history") > 1) {
    return Fail(kUsage, "recover: give only one of --to, --check and --history");
  }
  if (flags.Bool(kUnprovenFlag.name) && !has_point) {
    return Fail(kUsage, "recover: --unproven needs --to, with a revision, a time or `latest`");
  }
  if (flags.Duration("timeout") < std::chrono::seconds(1)) {
    return Fail(kUsage, "recover: give a --timeout of at least 1s");
  }
  if (flags.Bool("history")) return PrintHistory(session);
  const auto placement = PlacementOfFlags(invocation);
  if (!placement.ok()) return Fail(placement.status());
  ops::PointRequest point = PointOfFlags(flags, "to");
  if (!Given(flags, "to")) point.at = "latest";

  // A pager that was closed must not end a recovery halfway.
  ::signal(SIGPIPE, SIG_IGN);
  const auto result = ops::Recover(
      session.context(),
      {.point = has_point ? std::optional(point) : std::nullopt,
       .placement = *placement,
       .ssh = flags.String("ssh").empty() ? recover::kDefaultSsh : flags.String("ssh"),
       .timeout = flags.Duration("timeout"),
       .check_only = flags.Bool("check"),
       .rehearsal = flags.Bool("rehearsal"),
       .confirm = [&](const std::string& plan) { return Confirm(session, plan); },
       .progress = [&](const std::string& line) { Tell(session, text::Escape(line) + "\n"); }});
  if (absl::IsUnimplemented(result.status()) && !flags.Bool("rehearsal"))
    return PrintStepsInstead(session, result.status(), point);
  if (!result.ok()) return Fail(result.status());
  if (const auto& report = result->report; report.has_value() && report->Rpo().has_value()) {
    AuditRestored(
        fmt::format("revision {} of {}", report->journal.revision, report->journal.source));
  }
  const std::string kit = RenewKitFor(session, result->new_signers);
  nlohmann::json json = ops::ToJson(*result);
  if (!kit.empty()) json["recovery_kit"] = kit;
  Print(session, json, [&] { return RecoverText(session, *result) + NewKitText(kit); });
  return Fail(result->outcome);
}

}  // namespace

int PrintRecoverPlan(const Invocation& invocation, const Session& session) {
  const engramctl::FlagSet& flags = session.flags();
  const auto placement = PlacementOfFlags(invocation);
  if (!placement.ok()) return Fail(placement.status());
  ops::RecoverRequest request{
      .placement = *placement,
      .ssh = flags.String("ssh").empty() ? recover::kDefaultSsh : flags.String("ssh"),
      .timeout = recover::FleetOptions().timeout,
      .plan_only = true};
  if (Given(flags, "to") || Given(flags, "timeline")) request.point = PointOfFlags(flags, "to");
  const auto result = ops::Recover(session.context(), request);
  if (!result.ok()) return Fail(result.status());
  return Print(session, ops::ToJson(*result),
               [&] { return recover::PlanText(result->plan, session.cluster->name); });
}

Command RecoverCommand() {
  return {.name = "recover",
          .usage = "[cluster] [--to REVISION|TIME] [--host NAME=SSH-DESTINATION]... [--yes]",
          .summary = "Replace or restore members over ssh, and check Kubernetes",
          .flags = kRecoverFlags,
          .run = RunRecover};
}

}  // namespace keeper
