// Records the reports that `recover` leaves in the state directory.
#pragma once

#include "agent/scheduler.h"
#include "config/config.h"
#include "repository/setup.h"

namespace service {

// The configuration outlives the job.
agent::Job RecoveryJob(repository::Environment env, const config::Config& config,
                       const config::Cluster& cluster);

}  // namespace service
