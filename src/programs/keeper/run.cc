// run: the daemon. Backs up every cluster of the configuration until SIGTERM or SIGINT.
#include <malloc.h>

#include "base/log.h"
#include "commands.h"
#include "drill_process.h"
#include "service/loop.h"
#include "source.h"

namespace keeper {
namespace {

int RunDaemon(const Invocation& invocation) {
  // Several jobs load the catalog in turn. With an arena for each thread, each would keep its peak.
  mallopt(M_ARENA_MAX, 2);
  Session session;
  const int opened = Open(invocation, &session);
  if (opened != kOk) return opened;
  base::LogLevel level = base::LogLevel::kInfo;
  base::ParseLogLevel(session.config.log_level, &level);
  base::SetLogLevel(level);

  return Fail(service::Run(
      session.env, session.config,
      {.agent = {.run_drill = DrillInProcess(session, invocation.flags->String("config"))},
       .source_flags = SourceFlags(invocation)}));
}

}  // namespace

Command RunCommand() {
  return {.name = "run",
          .usage = "",
          .summary = "Back up all clusters of the configuration, until SIGTERM",
          .run = RunDaemon};
}

}  // namespace keeper
