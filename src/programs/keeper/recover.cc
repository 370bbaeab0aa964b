// recover: brings a cluster back on its hosts, and checks it.
#include "ops/recover.h"

#include <fmt/format.h>
#include <unistd.h>

#include <iostream>

#include "base/status.h"
#include "base/time_text.h"
#include "commands.h"
#include "data_judge.h"
#include "host_job.h"
#include "ops/command_target.h"
#include "ops/kit.h"
#include "ops/recover_by_hand.h"
#include "release_flags.h"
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
    kGoneFlag,
    kFromFlag,
    kImageFlag,
    kSshFlag,
    kJobYesFlag,
    {.name = "check", .type = FlagType::kBool, .help = "only check the members and Kubernetes"},
    {.name = "rehearsal",
     .type = FlagType::kBool,
     .help = "restore a copy on the spare hosts of --host, and leave the stores alone"},
    {.name = "history", .type = FlagType::kBool, .help = "list past recoveries and checks"},
    kJobTimeoutFlag,
};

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
      // Its bound would mostly be the outage.
      const bool none_known = words("loss") == "none_known";
      rows.push_back({TimeText(base::ParseRfc3339(words("began")).value_or(base::Duration(0))),
                      words("action"), report["passed"] == true ? "passed" : "FAILED",
                      span("rto_seconds"), none_known ? "-" : span("rpo_seconds"), words("by")});
    }
    return Table(rows);
  });
}

int PrintStepsInstead(const Session& session, const absl::Status& why,
                      const ops::PointRequest& point) {
  const auto plan = ops::PlanByHand(
      session.context(),
      {.point = point, .point_given = Given(session.flags(), "to"), .save_survivor = true});
  if (plan.ok())
    Print(session, recover::PrintoutJson(*plan), [&] { return recover::PrintoutText(*plan); });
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

// Empty where nobody can be asked.
ops::AskUnproven QuestionAboutUnproven(const Session& session) {
  if (session.flags().Bool(kJobYesFlag.name) || ::isatty(STDIN_FILENO) != 1) return {};
  return [](const std::string& both_points) {
    std::cerr << both_points << "Restore the unproven revisions too? Type yes, or Enter for no: ";
    std::string answer;
    return std::getline(std::cin, answer) && answer == "yes";
  };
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
  if (flags.Bool("history")) return PrintHistory(session);
  const auto hosts = HostsOfFlags(session);
  if (!hosts.ok()) return Fail(hosts.status());
  ops::PointRequest point = PointOfFlags(flags, "to");
  if (!Given(flags, "to")) point.at = "latest";

  const auto result =
      ops::Recover(session.context(), {.point = has_point ? std::optional(point) : std::nullopt,
                                       .hosts = *hosts,
                                       .from = flags.String(kFromFlag.name),
                                       .image = flags.String(kImageFlag.name),
                                       .judge = ServersJudge(session.env.files, session.env.clock),
                                       .ask_unproven = QuestionAboutUnproven(session),
                                       .check_only = flags.Bool("check"),
                                       .rehearsal = flags.Bool("rehearsal")});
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

int PrintRecoverPlan(const Session& session) {
  const engramctl::FlagSet& flags = session.flags();
  const auto hosts = HostsOfFlags(session);
  if (!hosts.ok()) return Fail(hosts.status());
  ops::RecoverRequest request{.hosts = *hosts,
                              .judge = ServersJudge(session.env.files, session.env.clock)};
  request.hosts.person.print_only = true;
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
