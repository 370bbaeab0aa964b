#include "working.h"

#include <map>
#include <string_view>
#include <utility>

#include "base/large_buffers.h"
#include "base/progress.h"

namespace keeper {
namespace {

using RunFunction = decltype(engramctl::Command::run);

// Their own functions, by the name of the command.
std::map<std::string_view, RunFunction>& CommandsAtWork() {
  static std::map<std::string_view, RunFunction> commands = {
      {"backup", {}},   {"changes", {}}, {"check", {}},  {"copy", {}},    {"describe", {}},
      {"diff", {}},     {"export", {}},  {"get", {}},    {"history", {}}, {"import", {}},
      {"list", {}},     {"prune", {}},   {"repair", {}}, {"restore", {}}, {"status", {}},
      {"undelete", {}}, {"windows", {}}};
  return commands;
}

int RunAtWork(const engramctl::Invocation& invocation) {
  base::ReuseLargeBuffers();
  const base::Progress progress("working");
  return CommandsAtWork().at(invocation.command->name)(invocation);
}

}  // namespace

void ShowCommandsAtWork(engramctl::Command* root) {
  base::ShowProgressOnTerminal();
  for (engramctl::Command& command : root->commands) {
    const auto known = CommandsAtWork().find(command.name);
    if (known != CommandsAtWork().end()) known->second = std::exchange(command.run, RunAtWork);
  }
}

}  // namespace keeper
