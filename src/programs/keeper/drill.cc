// drill run | history: a test restore, and the results of earlier ones.
#include "ops/drill.h"

#include <fmt/format.h>

#include <cstdio>
#include <optional>

#include "base/large_buffers.h"
#include "base/status.h"
#include "commands.h"
#include "each_cluster.h"
#include "text/escape.h"

namespace keeper {
namespace {

constexpr FlagSpec kDrillFlags[] = {
    {.name = "to",
     .type = FlagType::kString,
     .default_value = "latest",
     .help = "latest, random, a revision, or a time"},
    kTimelineFlag,
    {.name = "no-bump",
     .type = FlagType::kBool,
     .help = "keep the revision, to test what that does to clients"},
    {.name = "bump-to", .type = FlagType::kUint, .help = "raise the revision to this one"},
    {.name = "server", .help = "the server to start (default: the configuration's)"},
    {.name = "kube-apiserver",
     .help = "also start this kube-apiserver (default: the configuration's)"},
    {.name = "kube-controller-manager", .help = "also start this kube-controller-manager"},
    {.name = "kube-scheduler", .help = "also start this kube-scheduler"},
    {.name = "kwok", .help = "also start this kwok, which simulates the nodes"},
    {.name = "encryption-config",
     .help = "kube-apiserver's encryption configuration (default: the bundle's)"},
};

std::string PhaseLine(const drill::Phase& phase) {
  return fmt::format("{:<24}  {:>8}  {}{}\n", phase.name, SpanText(phase.took),
                     phase.passed ? "" : "FAILED: ", text::Escape(phase.text));
}

absl::StatusOr<Shown> DrillCluster(const Session& session) {
  const engramctl::FlagSet& flags = session.flags();
  if (flags.Changed("bump-to") && flags.Bool("no-bump"))
    return ops::Failure(kUsage, "give --bump-to or --no-bump, not both");
  const auto program = [&](const char* flag) {
    return Given(flags, flag) ? std::optional(flags.String(flag)) : std::nullopt;
  };
  bool first = true;
  const auto print_phase = [&](const drill::Phase& phase) {
    if (session.output != Output::kTable) return;
    if (first) Emit(fmt::format("{:<24}  {:>8}  {}\n", "PHASE", "TIME", "RESULT"));
    first = false;
    Emit(PhaseLine(phase));
    std::fflush(stdout);
  };

  const auto result =
      ops::Drill(session.context(), {.point = PointOfFlags(flags, "to"),
                                     .bump = !flags.Bool("no-bump"),
                                     .bump_to = BumpTo(flags),
                                     .server = program("server"),
                                     .kube_apiserver = program("kube-apiserver"),
                                     .kube_controller_manager = program("kube-controller-manager"),
                                     .kube_scheduler = program("kube-scheduler"),
                                     .kwok = program("kwok"),
                                     .encryption_config_file = flags.String("encryption-config"),
                                     .on_phase = print_phase});
  RETURN_IF_ERROR(result.status());
  const drill::Report& report = result->report;
  return Shown{ops::ToJson(*result),
               fmt::format("RTO {}   RPO {}   {}   report: {}\n", SpanText(report.Rto()),
                           SpanText(report.rpo), report.Passed() ? "PASSED" : "FAILED",
                           result->stored_as.empty() ? "-" : result->stored_as),
               result->outcome};
}

int RunDrill(const Invocation& invocation) {
  base::ReuseLargeBuffers();
  return RunForEachCluster(invocation, DrillCluster);
}

std::string DrillsTable(const ops::DrillHistoryResult& result) {
  std::vector<std::vector<std::string>> rows = {{"WHEN", "REVISION", "RTO", "RESULT", "REPORT"}};
  for (const ops::PastDrill& past : result.drills) {
    rows.push_back({TimeText(past.began), std::to_string(past.revision), SpanText(past.took),
                    past.result, past.report});
  }
  return Table(rows);
}

int RunDrillHistory(const Invocation& invocation) {
  return RunForEachCluster(invocation, [](const Session& session) -> absl::StatusOr<Shown> {
    ASSIGN_OR_RETURN(const auto result, ops::DrillHistory(session.context()));
    return Shown{ops::ToJson(result), DrillsTable(result)};
  });
}

}  // namespace

Command DrillCommand() {
  return {
      .name = "drill",
      .usage = "<command>",
      .summary = "Test a restore in isolation, or list earlier tests",
      .commands = {{.name = "run",
                    .usage = "[cluster]",
                    .summary = "Restore in isolation, start a server on the result and check it",
                    .flags = kDrillFlags,
                    .run = RunDrill},
                   {.name = "history",
                    .usage = "[cluster]",
                    .summary = "List past drills with their results and durations",
                    .run = RunDrillHistory}},
      .run = RunGroup};
}

}  // namespace keeper
