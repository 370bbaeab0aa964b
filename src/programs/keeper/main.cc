// engram-keeper: verified backups of etcd-compatible clusters, and point-in-time restores.
#include <fmt/format.h>
#include <malloc.h>
#include <sys/resource.h>

#include <cstdio>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/standard_streams.h"
#include "build_info/build_info.h"
#include "chart.h"
#include "commands.h"
#include "config/keys.h"
#include "help.h"
#include "protect.h"
#include "rotate.h"
#include "source.h"
#include "working.h"

namespace keeper {
namespace {

constexpr std::string_view kVersion = ENGRAM_VERSION;

constexpr FlagSpec kGlobalFlags[] = {
    {.name = "config",
     .type = FlagType::kString,
     .default_value = "/etc/engram-keeper/keeper.yaml",
     .help = "the configuration file",
     .shorthand = 'c'},
    {.name = "output",
     .type = FlagType::kString,
     .default_value = "table",
     .help = "output format (table, json, yaml)",
     .shorthand = 'o'},
};

int RunVersion(const Invocation& invocation) {
  Emit(std::string(invocation.program) + " " + std::string(kVersion) + "\n");
  return kOk;
}

int RunOptions(const Invocation&) {
  engramctl::FlagSet flags;
  flags.Add(kGlobalFlags);
  Emit("The following options can be passed to any command:\n\n" + engramctl::DescribeFlags(flags));
  return kOk;
}

// Runs before anything parses, prints or records the arguments. Returns 0 or an exit status.
int RefusePrivateKeys(const std::vector<std::string>& arguments) {
  for (size_t i = 0; i < arguments.size(); ++i) {
    if (!config::HoldsPrivateKey(arguments[i])) continue;
    const bool is_identity =
        arguments[i].starts_with("--identity=") || (i > 0 && arguments[i - 1] == "--identity");
    return Fail(is_identity ? kKey : kUsage,
                fmt::format("{} is a private key: give the path of its file, or its public key, "
                            "and remove it from the shell's history",
                            is_identity ? "--identity" : fmt::format("argument {}", i + 1)));
  }
  return kOk;
}

Command RootCommand() {
  Command root{
      .name = "",
      .usage = "",
      .summary = "Verified backups and point-in-time restores for etcd and Engram clusters.",
      .details =
          "Verified backups and point-in-time restores for etcd and Engram clusters.\n\n"
          "Start with `protect`, or with `init` on a single host.\nFrom then on, `status` says "
          "whether all is well, and what to run if not.",
      .persistent_flags = kGlobalFlags};
  bool only_named = false;
  const auto add = [&](std::string_view group, std::vector<Command> commands) {
    for (Command& command : commands) {
      command.group = group;
      command.only_named = only_named;
      root.commands.push_back(std::move(command));
    }
  };
  add("Set up and change:", {ProtectCommand(), SwitchCommand(), KeysCommand(), StoreCommand()});
  add("Every day:", {StatusCommand(), ChangesCommand(), BackupCommand(), UiCommand()});
  add("Get something back:",
      {UndeleteCommand(), RecoverCommand(), RestoreCommand(), HistoryCommand()});
  only_named = true;
  add("Read the past:",
      {WindowsCommand(), GetCommand(), DiffCommand(), ExportCommand(), SandboxCommand()});
  add("Test and repair:", {VerifyCommand(), DrillCommand(), RepairCommand(), CopyCommand()});
  add("Manage backups:", {ListCommand(), DescribeCommand(), KeepCommand(), AnnotateCommand(),
                          AcceptCommand(), RetireCommand(), PruneCommand(), ImportCommand()});
  add("For auditors:", {ReportCommand(), AuditCommand()});
  add("Set up by hand:", {InitCommand(), RunCommand(), CheckCommand()});
  add("For the Helm chart:", {ChartCommand()});
  add("Recover by hand:", {PlanCommand(), ApplyCommand(), BundleCommand()});
  add("This program:",
      {{.name = "version", .usage = "", .summary = "Print the version", .run = RunVersion},
       {.name = "options",
        .usage = "",
        .summary = "List the flags that every command has",
        .run = RunOptions},
       {.name = "help",
        .usage = "[command]",
        .summary = "Show the help of a command, with examples"}});
  AddExamples(&root);
  return root;
}

}  // namespace
}  // namespace keeper

int main(int argc, char** argv) {
  if (!base::OpenStandardStreams()) return 1;
  if (build_info::PrintVersionIfRequested("engram-keeper", argc, argv)) return 0;
  const std::vector<std::string> arguments(argv + 1, argv + argc);
  // Commands speak for themselves; the daemon sets its own level.
  base::SetLogLevel(base::LogLevel::kError);
  // Each arena of malloc reserves 64 MiB of address space, and there are eight for each core.
  if (rlimit space{}; getrlimit(RLIMIT_AS, &space) == 0 && space.rlim_cur != RLIM_INFINITY) {
    mallopt(M_ARENA_MAX, 2);
  }
  if (const int refused = keeper::RefusePrivateKeys(arguments); refused != 0) return refused;
  keeper::Command root = keeper::RootCommand();
  keeper::AddSourceFlags(&root);
  keeper::ShowCommandsAtWork(&root);
  const int code = engramctl::RunCommandLine(root, "engram-keeper", arguments);
  int status = code == engramctl::kExitBadArguments ? keeper::kUsage : code;
  // An export on a full disk must not pass for a whole one.
  if (std::fflush(stdout) != 0 || std::ferror(stdout) != 0) {
    status = keeper::Fail(keeper::kUnreachable,
                          "the output could not be written completely: is the disk full?");
  }
  keeper::AuditEnd(status);
  return status;
}
