// The daemon's scheduled drills. Each is a process of its own: a drill that goes wrong must not
// take the daemon along. The schedule and the last result survive a restart.
#pragma once

#include <condition_variable>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <thread>

#include "absl/base/thread_annotations.h"
#include "agent/daemon_files.h"
#include "agent/monitor.h"
#include "commands.h"

namespace keeper {

class DrillSchedule {
 public:
  // Starts a thread. `session` and the monitors, by cluster, outlive the schedule.
  DrillSchedule(const Session& session, std::string config_path,
                std::map<std::string, agent::Monitor*> monitors);
  // Ends a drill that runs, and the thread.
  ~DrillSchedule();

 private:
  void Work();
  void RunIfDue(const config::Cluster& cluster, agent::DrillRecord* record);
  // Nothing when the daemon stops first.
  std::optional<agent::DrillResult> Run(const std::string& cluster);
  bool Pause(base::Duration time);

  const Session& session_;
  const std::string config_path_;
  const std::map<std::string, agent::Monitor*> monitors_;
  std::mutex mutex_;
  std::condition_variable changed_;
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  std::thread thread_;
};

}  // namespace keeper
