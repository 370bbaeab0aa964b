// Each cluster's state and verdict as Prometheus metrics, engram_keeper_*. ExportMetrics: once at
// start; the agents outlive the metrics' last scrape. Scrapes may come from any thread.
#pragma once

#include <memory>
#include <vector>

#include "agent/cluster_agent.h"
#include "base/metrics.h"

namespace http_api {

void ExportMetrics(const std::vector<std::unique_ptr<agent::ClusterAgent>>& agents,
                   base::Metrics& metrics);

}  // namespace http_api
