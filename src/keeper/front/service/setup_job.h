// The daemon's job that keeps its retention and its stores recorded (repository/setup_records.h),
// and notices a move that this keeper has missed.
#pragma once

#include <atomic>

#include "agent/cluster_agent.h"
#include "agent/scheduler.h"
#include "config/config.h"
#include "repository/setup.h"

namespace service {

// The references outlive the job.
agent::Job SetupJob(repository::Environment env, const config::Config& config,
                    const config::Cluster& cluster, agent::ClusterAgent& agent,
                    const std::atomic<bool>& stopping);

}  // namespace service
