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

#include <cstddef>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "agent/keepers.h"
#include "agent/set_up.h"
#include "agent/sufficiency.h"
#include "capture/timeline.h"
#include "catalog/breaks.h"
#include "catalog/inventory.h"
#include "catalog/risk.h"
#include "config/config.h"
#include "ledger/load.h"
#include "maintenance/clock_watch.h"

namespace agent {

// A running daemon tells the stores so often how far it has watched an idle cluster.
inline constexpr base::Duration kHeartbeatEvery = std::chrono::minutes(1);

struct DrillResult {
  catalog::Time began{0};
  base::Duration took{0};
  bool passed = false;
};

// What the verdict needs of a catalog. Its size does not grow with the stores.
struct StoreSummary {
  // Of the current timeline.
  std::optional<catalog::Timeline> timeline;
  capture::HistoryMark mark;
  std::optional<catalog::Time> restorable_until;  // none: nothing can be restored
  int64_t restorable_revision = 0;                // the newest one
  int64_t delivered_revision = 0;                 // the newest one that the stores were given
  // The last time at which the cluster is known to have had no later revision. A revision may reach
  // the archive long after the next one was written, so this may be before `restorable_until`.
  std::optional<catalog::Time> complete_until;
  base::Duration window{0};  // the newest one
  Sufficiency sufficiency;
  std::optional<catalog::Object> newest_snapshot;

  std::optional<catalog::Time> oldest_snapshot_at;  // of any timeline
  std::optional<catalog::Object> newest_proven;
  std::string alarm;                   // empty: there is none
  bool alarm_is_dispute = false;       // members disagree, which nobody can intend
  bool alarm_awaits_snapshot = false;  // it cannot be accepted yet
  std::optional<catalog::GoodPoint> last_good;
  std::optional<DrillResult> drill;
  Tested tested;
  size_t keepers_before = 0;    // other keepers at work whose turn to drill comes first
  bool on_member_disk = false;  // every store is; see member_disk.h
  size_t holes = 0;
  size_t copies_missing = 0;      // of objects that another store has
  size_t copies_damaged = 0;      // of those, the ones that were there
  std::set<std::string> lacking;  // the stores that miss them
  size_t objects_lost = 0;        // without any intact copy, and not acknowledged
  size_t findings = 0;
  std::vector<catalog::Risk> bundle_risks;
  std::vector<std::string> unreadable;  // stores, by name
  std::vector<KeeperState> keepers;     // that have recorded a verdict, and are not gone
  std::string own_writer;               // empty: this is no keeper's state directory
};
// `unopened` names the stores that could not even be opened. `recipients` are this keeper's.
StoreSummary Summarize(const config::Cluster& cluster, const ledger::Catalog& known,
                       const std::vector<std::string>& unopened, catalog::Time now,
                       const std::vector<std::string>& recipients = {});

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
  std::optional<DrillResult> drill;  // the last one
  bool tested = false;               // a drill has passed with the present set-up
  std::string proof;                 // in a few words: "drill 2 d ago: restored and served"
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
