// engramutl: works on the files of stopped members and on snapshot files. Started under the name
// etcdutl it answers as that.
#include <fmt/format.h>

#include <string>
#include <string_view>
#include <vector>

#include "base/bus_error.h"
#include "base/progress.h"
#include "base/standard_streams.h"
#include "build_info/build_info.h"
#include "commands.h"
#include "print.h"
#include "snapshot_commands.h"

namespace engramutl {
namespace {

constexpr std::string_view kReferenceVersion = "3.7.3";
constexpr std::string_view kVersion = ENGRAM_VERSION;
constexpr std::string_view kApiVersion = "3.7";

constexpr FlagSpec kGlobalFlags[] = {
    kTimeoutFlag,
    {.name = "write-out",
     .type = FlagType::kString,
     .default_value = "simple",
     .help = "output format (fields, json, protobuf, simple, table)",
     .shorthand = 'w'},
};

int RunVersion(const Invocation& invocation) {
  // Scripts that start the program as etcdutl compare this with the server's version.
  if (invocation.program == "etcdutl") {
    Emit(fmt::format("etcdutl version: {}\nAPI version: {}\n", kReferenceVersion, kApiVersion));
  } else {
    Emit(fmt::format("{} version: {}\nAPI version: {}\nCompatible with etcdutl: {}\n",
                     invocation.program, kVersion, kApiVersion, kReferenceVersion));
  }
  return engramctl::kExitOk;
}

int RunOptions(const Invocation&) {
  engramctl::FlagSet flags;
  flags.Add(GlobalFlags());
  Emit("The following options can be passed to any command:\n\n" + engramctl::DescribeFlags(flags));
  return engramctl::kExitOk;
}

Command RootCommand() {
  return {.name = "",
          .usage = "",
          .summary = "Tool for snapshot files and for the data directories of stopped members.",
          .persistent_flags = GlobalFlags(),
          .commands = {
              SnapshotCommand(),
              HashKvCommand(),
              CheckCommand(),
              DefragCommand(),
              MigrateCommand(),
              CompletionCommand(),
              {.name = "version", .usage = "", .summary = "Print the version", .run = RunVersion},
              {.name = "options",
               .usage = "",
               .summary = "List the flags that every command has",
               .run = RunOptions},
              {.name = "help", .usage = "[command]", .summary = "Explain a command"}}};
}

}  // namespace

std::span<const FlagSpec> GlobalFlags() { return kGlobalFlags; }

}  // namespace engramutl

int main(int argc, char** argv) {
  if (!base::OpenStandardStreams()) return 1;
  if (build_info::PrintVersionIfRequested("engramutl", argc, argv)) return 0;
  std::string_view program = argc > 0 ? argv[0] : "engramutl";
  program = program.substr(program.rfind('/') + 1);
  if (const absl::Status status = engramutl::ConfigureLogging(); !status.ok())
    return engramutl::FailWith(status);
  base::ExitOnBusError();
  base::ShowProgressOnTerminal();
  const std::vector<std::string> arguments(argv + (argc > 0 ? 1 : 0), argv + argc);
  return engramctl::RunCommandLine(engramutl::RootCommand(), program, arguments);
}
