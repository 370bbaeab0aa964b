#include "exec.h"

#include <fmt/format.h>

#include <cstring>

#include "base/process.h"
#include "base/status.h"
#include "text.h"

namespace engramctl {

ProgramResult RunProgram(const std::vector<std::string>& command,
                         std::span<const std::string> environment) {
  if (command.empty()) return {};
  // Our input is not the child's: it may be the watch lines of the interactive mode, or the list a
  // script's loop reads.
  const auto child = base::Process::Start(
      {.command = command, .variables = {environment.begin(), environment.end()}});
  if (absl::IsNotFound(child.status())) {
    return {1, fmt::format("exec: {}: executable file not found in $PATH", Quote(command[0]))};
  }
  if (!child.ok()) {
    return {1, fmt::format("fork/exec {}: {}", command[0], ToLower(base::Message(child.status())))};
  }
  const base::ProcessExit ended = (*child)->Wait();
  if (ended.signal != 0) {
    return {128 + ended.signal, fmt::format("signal: {}", ToLower(strsignal(ended.signal)))};
  }
  if (ended.code == 0) return {};
  return {ended.code, fmt::format("exit status {}", ended.code)};
}

}  // namespace engramctl
