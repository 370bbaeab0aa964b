// Keeps the index of a cluster's archive current, so that `history` and `undelete` need not read
// the whole archive when they are first needed.
#pragma once

#include <atomic>
#include <optional>

#include "agent/scheduler.h"
#include "config/config.h"
#include "repository/setup.h"

namespace service {

// Nothing if there is no archive, or this host cannot read it. A step ends early once `stopping` is
// set. The references outlive the job.
std::optional<agent::Job> IndexJob(repository::Environment env, const config::Config& config,
                                   const config::Cluster& cluster,
                                   const std::atomic<bool>& stopping);

}  // namespace service
