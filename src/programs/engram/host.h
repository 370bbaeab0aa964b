// What the server takes from its host, and how it divides it: file descriptors and threads
// (docs/decisions/0025). The main thread.
#pragma once

#include <cstdint>

#include "base/metrics.h"

namespace engram {

// Gives the process the conditions that etcd gets from Go's runtime: the hard limit of open files,
// stacks that do not depend on `ulimit -s`, and no death by a signal that nobody defined a use for.
// Call it before any thread starts.
void PrepareProcess();

struct ResourcePlan {
  uint32_t io_threads = 0;
  // Accepted connections. Clients keep to their part. Scrapers may borrow half of that, and peers
  // whatever is free.
  uint32_t connections = 0;
  uint32_t client_connections = 0;
  uint32_t metrics_connections = 0;
  uint32_t calls_per_peer = 0;  // connections for the calls that are forwarded to one member
  bool sufficient = false;      // otherwise the parts are minimums that exceed the limit
};

// What the plan leaves of `files_max` is for storage, listeners and streams to peers.
ResourcePlan PlanResources(uint64_t files_max, unsigned cpus);
// The same for the limits of this process, and logged.
ResourcePlan PlanForThisHost();

// Sets base::cacheable_bytes. Any thread.
void MeasureMemory();

// Adds engram_log_lost_lines_total.
void ExportLostLogLines(base::Metrics& metrics);

}  // namespace engram
