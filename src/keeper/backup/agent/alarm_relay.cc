#include "agent/alarm_relay.h"

#include <algorithm>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "agent/open_alarm.h"
#include "base/log.h"
#include "base/status.h"
#include "catalog/breaks.h"
#include "catalog/suspicion.h"

namespace agent {
namespace {

bool RaisesAlarm(const catalog::Object& snapshot) {
  return !snapshot.suspect.empty() && !catalog::IsDistrusted(snapshot);
}

// The reason of an alarm that `snapshot` has to carry, if one of `stores` would not show an alarm
// otherwise. A dispute is left out: this keeper compares the members itself, and a mark would set
// the last good point back.
std::string SuspicionToRelay(const catalog::Alarm& alarm, const std::vector<std::string>& stores,
                             const catalog::Object& snapshot) {
  std::vector<const catalog::Object*> before = alarm.suspects;
  std::erase_if(before, [&](const catalog::Object* one) {
    return one->timeline != snapshot.timeline || one->last_revision > snapshot.last_revision ||
           catalog::IsDisputed(*one);
  });
  const auto shows_it = [&](const std::string& store) {
    return std::ranges::any_of(before, [&](const catalog::Object* one) {
      return *one->writer == *snapshot.writer || one->stores.contains(store);
    });
  };
  if (before.empty() || std::ranges::all_of(stores, shows_it)) return "";
  return before.front()->suspect;
}

}  // namespace

void AlarmRelay::Consult(ActiveTimeline& timeline, const std::optional<catalog::Object>& previous,
                         catalog::Object* snapshot) {
  const catalog::SuspicionLimits limits{.share = context_.cluster.suspect_share};
  const bool lost_keys = previous.has_value() && snapshot->HasCause<catalog::cause::KeysLost>();
  const std::optional<catalog::Object> own = timeline.state().last_full;
  const bool news = timeline.stored_marks() != relayed_ || (own.has_value() && RaisesAlarm(*own));
  const bool several_stores = context_.cluster.stores.size() > 1;
  if (!lost_keys && !(news && several_stores) && !timeline.state().alarm.has_value()) return;

  const absl::StatusOr<catalog::Inventory> stored = tracker_.ObserveStores();
  // Stores that cannot be read may come back empty.
  if (const std::optional<OpenAlarm> open = timeline.state().alarm;
      open.has_value() && (!stored.ok() || StoresLack(*stored, *open))) {
    FollowSuspect(open->why, snapshot);
    return;
  }
  if (!stored.ok()) return;  // the uploads report that, and the next snapshot tries again
  if (const std::optional<catalog::Alarm> alarm = catalog::FindAlarm(*stored)) {
    FollowSuspect(SuspicionToRelay(*alarm, context_.cluster.stores, *snapshot), snapshot);
    return;
  }

  // The loss may have been accepted since the stores were last read.
  const catalog::Object* newest = catalog::NewestSnapshot(*stored, timeline.id());
  if (lost_keys && newest != nullptr && newest->last_revision > previous->last_revision &&
      newest->last_revision <= snapshot->last_revision) {
    snapshot->SetSuspect(catalog::cause::KeysLost{},
                         catalog::Suspicion(*newest, *snapshot, limits));
  }
  if (!several_stores) return;
  if (const absl::Status repeated = RepeatAcceptances(timeline, *stored); !repeated.ok()) {
    LOG_WARN("a store may still show an alarm that was accepted",
             {"cluster", context_.cluster.name}, {"error", repeated});
    return;
  }
  relayed_ = MarksOfSnapshots(*stored, timeline.id());
}

absl::Status AlarmRelay::RepeatAcceptances(ActiveTimeline& timeline,
                                           const catalog::Inventory& stored) const {
  const SnapshotMarks accepted = MarksOfSnapshots(stored, timeline.id());
  if (accepted.empty()) return absl::OkStatus();
  std::map<std::string, std::string> unknown;
  for (const std::string& store : context_.cluster.stores) {
    ASSIGN_OR_RETURN(const auto alone,
                     context_.backups.Read({.stores_alone = true,
                                            .cancelled = &context_.scheduler.stopping(),
                                            .only_store = store}));
    for (const catalog::Object& object : alone.inventory().objects) {
      if (object.pruned || !RaisesAlarm(object)) continue;
      const auto mark = accepted.find(object.FirstName());
      if (mark != accepted.end() && mark->second != object.suspect) unknown.insert(*mark);
    }
  }
  if (unknown.empty()) return absl::OkStatus();
  std::vector<ledger::Fact> facts;
  facts.reserve(unknown.size());
  // Without an alarm, only the sides of an accepted dispute are still suspect.
  for (const auto& [name, why] : unknown)
    facts.emplace_back(ledger::Suspected{name, why, catalog::cause::Distrusted{}});
  return timeline.writer()->depot->Note(facts);
}

}  // namespace agent
