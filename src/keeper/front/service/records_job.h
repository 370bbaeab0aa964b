// Watches one store for the records that commands leave there, on whichever machine they ran. The
// diary names them (repository/named_records.h), and a drill's result renews the verdict. Reading
// the catalog that often would be too dear.
#pragma once

#include <atomic>
#include <memory>
#include <string>

#include "agent/cluster_agent.h"
#include "repository/verdict_recorder.h"

namespace service {

// `keeper` and `stopping` outlive the job.
agent::Job RecordsJob(agent::ClusterAgent& keeper, const std::string& store,
                      std::shared_ptr<repository::VerdictRecorder> recorder,
                      const std::atomic<bool>& stopping);

}  // namespace service
