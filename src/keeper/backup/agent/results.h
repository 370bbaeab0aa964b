// What a ClusterAgent returns and reports. Plain values.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "agent/state_file.h"
#include "bundle/check.h"
#include "bundle/take.h"
#include "capture/cluster.h"
#include "catalog/inventory.h"
#include "depot/depot.h"
#include "maintenance/clock_watch.h"

namespace agent {

using SnapshotProgress = std::function<void(uint64_t received, uint64_t remaining)>;

struct BackupResult {
  catalog::Object object;  // as it was submitted to the spool
  capture::MemberState member;
  base::Duration received_in{0};
  bool yielded = false;  // the download was throttled in favour of the cluster's clients
  std::vector<std::string> passed_over;  // as capture::Cluster::PassedOver
};

struct BundleResult {
  catalog::Object object;
  bundle::Taken taken;
  bundle::Report report;
};

// What the metrics show. Times are wall clock; 0: never. Counters are those of this process.
struct AgentState {
  std::string cluster;
  std::string error;   // why backups are not being taken at the moment
  absl::Status fatal;  // not OK: only a new process can continue

  // The current timeline.
  catalog::Timeline timeline;
  int64_t archived_revision = 0;
  // Age of the newest time that a store can restore, by the steady clock; none: there is none.
  std::optional<base::Duration> uncovered_for;
  std::string last_full_name;
  catalog::Time last_full_at{0};
  int64_t last_full_revision = 0;
  std::string suspect;                // of the last snapshot
  std::set<std::string> encryptions;  // the same, if this process took it
  int64_t newest_proven_revision = 0;
  catalog::Time newest_proven_at{0};
  std::vector<depot::StoreState> stores;
  uint64_t spool_bytes = 0;

  // The jobs.
  bool stands_by = false;  // another keeper keeps the stores current
  uint64_t holes = 0;
  uint64_t events = 0;
  std::optional<int64_t> certificate_expiry_days;
  RetentionRun retention;  // the last one
  uint64_t pruned_objects = 0;
  uint64_t pruned_bytes = 0;
  bool paused = false;  // a snapshot waits for its overloaded source member
  uint64_t pauses = 0;
  base::Duration paused_for{0};
  maintenance::ClockState clock;
  uint64_t clock_steps = 0;
};

}  // namespace agent
