// Whether a cluster is protected: the one verdict behind `status` and the metrics. Pure functions;
// any thread.
//
// Protected means that there is no risk: the stores can restore a time that is recent enough for
// the policy, with one store and one identity; every store answers and has its copies, the newest
// snapshot is intact and not suspect, the cluster has a quorum and continues the history that was
// backed up. A drill has passed with the present set-up (set_up.h), and the last one did not fail.
// No drill, verification or bundle is overdue, and no keeper is silent. What is not known is a
// risk.
//
// A reader without endpoints, such as one with only the kit, knows neither the cluster nor its
// policy. It takes the keepers' own verdicts for those, and judges only what the stores hold.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "agent/store_summary.h"
#include "capture/timeline.h"
#include "catalog/inventory.h"
#include "catalog/risk.h"
#include "config/config.h"
#include "maintenance/clock_watch.h"

namespace agent {

// A running daemon tells the stores so often how far it has watched an idle cluster.
inline constexpr base::Duration kHeartbeatEvery = std::chrono::minutes(1);

// When the daemon last completed a verification, or began to schedule it.
struct Schedules {
  std::map<std::string, catalog::Time> verify;  // by store
};

struct Evidence {
  absl::StatusOr<StoreSummary> stores = absl::UnavailableError("not read yet");
  // How long reading them took. What was written meanwhile could not be seen, and is not late.
  base::Duration stores_read_in{0};
  // Asked after the stores were read.
  absl::StatusOr<capture::HistoryMark> cluster = absl::UnavailableError("not asked yet");
  // What the daemon on this state directory adds, if there is one. It knows what has reached a
  // store to the second, while the stores learn of an idle cluster once a minute.
  std::optional<base::Duration> daemon_rpo;
  std::vector<std::string> daemon_problems;
  std::string heartbeat_problem;               // empty: there is none
  std::optional<DrillResult> scheduled_drill;  // which may have failed before it had a report
  catalog::Time last_tested{0};                // see LoadLastTested
  Schedules schedules;
  maintenance::ClockState clock;
};

struct Verdict {
  std::vector<catalog::Risk> risks;  // the gravest first
  // None where nothing can be restored, or this machine's clock is behind the newest record.
  std::optional<base::Duration> rpo;
  bool suspect = false;  // the history broke, or a snapshot is suspect
  bool quorum = false;
  std::vector<catalog::Member> members;  // as a quorum lists them; else empty
  std::optional<DrillResult> drill;      // the last one
  bool tested = false;                   // a drill has passed with the present set-up
  std::string proof;                     // in a few words: "drill 2 d ago: restored and served"
  bool restore_point_overdue = false;
  bool drill_overdue = false;
  bool verification_overdue = false;
  bool by_keepers = false;                     // it rests on their recorded verdicts
  std::vector<std::string> Sentences() const;  // of the risks
  bool Protected() const { return risks.empty(); }
  // Whether it is protected but for a first drill, a store on another disk, another keeper or the
  // heartbeat URL.
  bool BacksUp() const;
};
Verdict Judge(const config::Cluster& cluster, const Evidence& evidence, catalog::Time now);
// Its `drill` alone.
std::optional<DrillResult> JudgeDrill(const Evidence& evidence, catalog::Time now);

// Whether a job that last ran then is late by one interval, but at least an hour and at most a day.
bool IsOverdue(catalog::Time last, base::Duration every, catalog::Time now);

// The largest RPO that counts as protected: two intervals of the policy (a segment's, or without an
// archive a snapshot's), and some seconds for the upload.
base::Duration RpoLimit(const config::Policy& policy);

}  // namespace agent
