// Each cluster's state and verdict as Prometheus metrics, engram_keeper_*. ExportMetrics: once at
// start; the monitors outlive the metrics' last scrape. Scrapes may come from any thread.
#pragma once

#include <memory>
#include <vector>

#include "base/metrics.h"
#include "service/monitor.h"

namespace service {

void ExportMetrics(const std::vector<std::unique_ptr<Monitor>>& monitors, base::Metrics& metrics);

}  // namespace service
