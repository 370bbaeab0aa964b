#include "drill_schedule.h"

#include <sys/auxv.h>

#include <cerrno>
#include <utility>

#include "base/log.h"
#include "catalog/schedule.h"
#include "drill/child.h"

namespace keeper {
namespace {

// Started through a dynamic loader, as in the tarball, /proc/self/exe is that loader and argv[0] is
// the launcher.
const char* OwnProgram() {
  return ::getauxval(AT_BASE) == 0 ? program_invocation_name : "/proc/self/exe";
}

}  // namespace

DrillSchedule::DrillSchedule(const Session& session, std::string config_path,
                             std::map<std::string, agent::Monitor*> monitors)
    : session_(session),
      config_path_(std::move(config_path)),
      monitors_(std::move(monitors)),
      thread_([this] { Work(); }) {}

DrillSchedule::~DrillSchedule() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
    changed_.notify_all();
  }
  thread_.join();
}

void DrillSchedule::Work() {
  std::map<std::string, agent::DrillRecord> records;
  for (const config::Cluster& cluster : session_.config.clusters) {
    if (cluster.drill.every == base::Duration(0)) continue;
    records[cluster.name] =
        agent::LoadDrillRecord(session_.env, session_.config.state_dir, cluster.name);
  }
  while (!records.empty() && !Pause(std::chrono::seconds(1))) {
    for (auto& [name, record] : records) RunIfDue(*session_.config.FindCluster(name), &record);
  }
}

void DrillSchedule::RunIfDue(const config::Cluster& cluster, agent::DrillRecord* record) {
  const catalog::Time now = session_.env.clock.Wall();
  if (record->counted_from.has_value()) {
    if (catalog::NextDue(now, record->counted_from, cluster.drill.every) > now) return;
    // There is no `latest` to drill yet, or it waits for a person.
    agent::Monitor& monitor = *monitors_.at(cluster.name);
    const agent::Verdict verdict = monitor.report().verdict;
    if (verdict.suspect || !verdict.rpo.has_value()) return;
    const std::optional<agent::DrillResult> result = Run(cluster.name);
    if (!result.has_value()) return;
    record->last = result;
    monitor.OnDrill(*result);
  }
  record->counted_from = now;
  const absl::Status saved =
      agent::SaveDrillRecord(session_.env, session_.config.state_dir, cluster.name, *record);
  if (!saved.ok()) {
    LOG_WARN("the drill schedule cannot be saved", {"cluster", cluster.name}, {"error", saved});
  }
}

std::optional<agent::DrillResult> DrillSchedule::Run(const std::string& cluster) {
  const std::string log = base::JoinPath(session_.config.state_dir, "drill-" + cluster + ".log");
  const base::Instant began = base::Now(session_.env.clock);
  agent::DrillResult result{.began = began.wall};
  auto child =
      drill::Child::Start(OwnProgram(), {"--config", config_path_, "drill", "run", cluster}, log);
  if (!child.ok()) {
    LOG_ERROR("a drill cannot be started", {"cluster", cluster}, {"error", child.status()});
    return result;
  }
  std::string how;
  while ((*child)->Running(&how)) {
    if (Pause(std::chrono::milliseconds(200))) return std::nullopt;
  }
  result.took = session_.env.clock.Monotonic() - began.steady;
  result.passed = how == "exited with 0";
  if (result.passed) {
    LOG_INFO("a drill passed", {"cluster", cluster});
  } else {
    LOG_ERROR("a drill failed", {"cluster", cluster}, {"how", how}, {"log", log});
  }
  return result;
}

bool DrillSchedule::Pause(base::Duration time) {
  std::unique_lock lock(mutex_);
  return changed_.wait_for(lock, time, [this] { return stopping_; });
}

}  // namespace keeper
