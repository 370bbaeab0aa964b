// Copies the audit log to a cluster's stores as it grows, and expires old copies.
#pragma once

#include <atomic>

#include "agent/scheduler.h"
#include "config/config.h"
#include "repository/setup.h"

namespace service {

// The references outlive the job.
agent::Job AuditJob(repository::Environment env, const config::Config& config,
                    const config::Cluster& cluster, const std::atomic<bool>& stopping);

}  // namespace service
