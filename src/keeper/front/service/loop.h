// The daemon: backs up every cluster of a configuration, and serves its metrics, socket and
// dashboard. Main thread only.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "agent/cluster_agent.h"
#include "config/config.h"
#include "repository/setup.h"

namespace service {

struct Options {
  agent::AgentOptions agent;
  // The words with which the commands that the dashboard suggests find the same backups.
  std::vector<std::string> source_flags;
};

// Returns OK after SIGTERM or SIGINT. An error has its exit status (ops/error.h). Call it before
// any other thread is started, since it blocks those signals.
absl::Status Run(repository::Environment env, const config::Config& config, Options options);

}  // namespace service
