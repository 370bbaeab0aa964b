// `report`: what an auditor asks of a period, answered from the signed records in the stores
// (repository/dated_records.h). It needs neither the cluster nor the catalog. Blocking; any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "ops/context.h"
#include "report/protection.h"
#include "repository/drill_results.h"

namespace report {

// A restore, an undelete or a recovery.
struct Restoration {
  catalog::Time at{0};
  std::string action;  // restore, apply, undelete or recover
  std::string who;
  std::string what;
  std::string command;  // empty: not recorded
  bool succeeded = false;
  bool ended = true;  // false: no end is recorded
  // Of a recovery.
  std::optional<base::Duration> rto;
  std::optional<base::Duration> rpo;  // none unless writes were, or may have been, lost
  std::string loss;                   // in a few words
};

struct ClusterReport {
  std::string cluster;
  Protection protection;
  std::vector<repository::RecordedDrill> drills;  // oldest first
  std::vector<Restoration> restorations;          // the same
  // What could not be read, and so may be missing above.
  std::vector<absl::Status> problems;
  absl::Status outcome;  // the first of them, unless that is one of several stores being down
};

struct Report {
  Period period;
  catalog::Time made{0};
  std::vector<ClusterReport> clusters;
  absl::Status outcome;  // the first of the clusters'
};

// Each is a time, or how long ago. An empty or later `until` is now.
absl::StatusOr<Period> ParsePeriod(const std::string& since, const std::string& until,
                                   catalog::Time now);

// Requires at least one cluster.
Report MakeReport(const std::vector<ops::Context>& clusters, const Period& period);

}  // namespace report
