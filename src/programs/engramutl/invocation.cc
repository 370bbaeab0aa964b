// What the commands share: the lock timeout, logging, and how they fail.
#include <cstdio>
#include <string>
#include <string_view>

#include "base/log.h"
#include "base/status.h"
#include "commands.h"
#include "snapshot_commands.h"

namespace engramutl {

absl::Status ConfigureLogging() {
  base::LogConfig log;
  log.console = true;
  log.seconds_only = true;
  return base::ConfigureLog(log);
}

base::Duration LockTimeout(const Invocation& invocation) {
  return invocation.flags->Duration("timeout");
}

int FailWith(const absl::Status& status) {
  std::string_view text = base::Message(status);
  // The reader named the file on the command line, and scripts know the bare text.
  constexpr std::string_view kNoDatabase = ": invalid database";
  if (text.ends_with(kNoDatabase)) text = text.substr(text.size() - kNoDatabase.size() + 2);
  return engramctl::Fail(engramctl::kExitError, text);
}

int FailUsage(const Invocation& invocation, std::string_view text) {
  const std::string help =
      engramctl::HelpText(*invocation.root, *invocation.command, invocation.path);
  const size_t usage = help.find("Usage:");
  std::fflush(stdout);
  std::fprintf(stderr, "Error: %s\n%s", std::string(text).c_str(),
               help.c_str() + (usage == std::string::npos ? 0 : usage));
  std::fflush(stderr);
  return engramctl::kExitError;
}

}  // namespace engramutl
