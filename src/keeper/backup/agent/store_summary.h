// What the verdict (verdict.h) needs of a catalog. Pure functions; any thread.
#pragma once

#include <cstddef>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "agent/keepers.h"
#include "agent/set_up.h"
#include "agent/sufficiency.h"
#include "capture/timeline.h"
#include "catalog/breaks.h"
#include "catalog/inventory.h"
#include "catalog/risk.h"
#include "config/config.h"
#include "ledger/load.h"

namespace agent {

// The newest time that a record tells may be ahead of our clock by so much.
inline constexpr base::Duration kClockSkewMax = std::chrono::minutes(1);
inline bool IsInFuture(catalog::Time time, catalog::Time now) { return time > now + kClockSkewMax; }

struct DrillResult {
  catalog::Time began{0};
  base::Duration took{0};
  bool passed = false;
};
// Replaces `last` by a later drill.
void KeepLaterDrill(const std::optional<DrillResult>& drill, catalog::Time now,
                    std::optional<DrillResult>* last);

// Its size does not grow with the stores.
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
  size_t keepers_before = 0;         // other keepers at work whose turn to drill comes first
  bool identity_is_foreign = false;  // this host has one, and it is of none of its recipients
  std::optional<catalog::Risk> member_disk_risk;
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

}  // namespace agent
