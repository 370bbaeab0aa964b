// Connects one cluster's mass-deletion alarm to its agent and to the metrics. What it hands out
// keeps the watch alive, so this object need not stay.
#pragma once

#include <memory>
#include <string>

#include "agent/archive_job.h"
#include "agent/scheduler.h"
#include "base/metrics.h"
#include "changes/alarm.h"
#include "config/config.h"
#include "repository/setup.h"

namespace service {

class DeletionAlarm {
 public:
  // Loads the saved alarms and exports engram_keeper_mass_deletion_*.
  DeletionAlarm(repository::Environment env, const config::Config& config,
                const config::Cluster& cluster, base::Metrics& metrics);

  agent::RevisionObserver Observer() const;
  // Keeps the file current that `status` reads.
  agent::Job SaveJob() const;

 private:
  const std::string cluster_;
  const std::shared_ptr<changes::DeletionWatch> watch_;
};

}  // namespace service
