#include "drill_process.h"

#include <sys/auxv.h>

#include <cerrno>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>

#include "base/log.h"
#include "drill/child.h"

namespace keeper {
namespace {

// Started through a dynamic loader, as in the tarball, /proc/self/exe is that loader and argv[0] is
// the launcher.
const char* OwnProgram() {
  return ::getauxval(AT_BASE) == 0 ? program_invocation_name : "/proc/self/exe";
}

std::optional<agent::DrillResult> RunDrillProcess(const Session& session,
                                                  const std::string& config_path,
                                                  const std::string& cluster,
                                                  agent::Scheduler& scheduler) {
  const std::string log = base::JoinPath(session.config.state_dir, "drill-" + cluster + ".log");
  const base::Instant began = base::Now(session.env.clock);
  agent::DrillResult result{.began = began.wall};
  auto child =
      drill::Child::Start(OwnProgram(), {"--config", config_path, "drill", "run", cluster}, log);
  if (!child.ok()) {
    LOG_ERROR("a drill cannot be started", {"cluster", cluster}, {"error", child.status()});
    return result;
  }

  std::string how;
  while ((*child)->Running(&how)) {
    if (scheduler.Sleep(agent::kPollEvery)) return std::nullopt;
  }
  result.took = session.env.clock.Monotonic() - began.steady;
  result.passed = (*child)->Succeeded();
  if (result.passed) {
    LOG_INFO("a drill passed", {"cluster", cluster});
  } else {
    LOG_ERROR("a drill failed", {"cluster", cluster}, {"how", how}, {"log", log});
  }
  return result;
}

}  // namespace

agent::DrillRunner DrillInProcess(const Session& session, std::string config_path) {
  return [&session, path = std::move(config_path), one_at_a_time = std::make_shared<std::mutex>()](
             const config::Cluster& cluster,
             agent::Scheduler& scheduler) -> std::optional<agent::DrillResult> {
    const std::lock_guard lock(*one_at_a_time);
    if (scheduler.stopping()) return std::nullopt;
    return RunDrillProcess(session, path, cluster.name, scheduler);
  };
}

}  // namespace keeper
