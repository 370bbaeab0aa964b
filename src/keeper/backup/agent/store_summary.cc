#include "agent/store_summary.h"

#include <algorithm>
#include <map>
#include <utility>

#include "agent/history.h"
#include "agent/verdict.h"
#include "catalog/bundles.h"
#include "catalog/coverage.h"
#include "catalog/drills.h"
#include "catalog/expected_copies.h"
#include "catalog/reach.h"
#include "catalog/recordings.h"
#include "catalog/rollup.h"
#include "catalog/windows.h"
#include "ledger/findings.h"

namespace agent {
namespace {

using catalog::Remedy;
using catalog::Risk;
using catalog::RiskKind;

// A segment that one store has is on its way to the others for so long.
constexpr base::Duration kSegmentUnderWay = std::chrono::minutes(1);
// A keeper that stored nothing for two intervals of snapshots, or for this long, takes no turn.
constexpr base::Duration kAtWorkWithinMax = std::chrono::hours(1);

// A pass that left out what may have failed does not end the failure.
std::optional<DrillResult> LastDrill(const ledger::Catalog& known, catalog::Time now) {
  std::map<std::string, std::pair<DrillResult, const SetUp*>> by_writer;
  SetUp failed_checks;
  const auto consider = [&](const catalog::Object& o) {
    const std::optional<bool> passed = catalog::DrillPassed(o);
    if (o.pruned || !passed.has_value()) return;
    if (*passed &&
        (o.tested->contains(kOlderPoint) || !std::ranges::includes(*o.tested, failed_checks))) {
      return;
    }
    const DrillResult drill{
        .began = o.last_seen.from, .took = o.last_seen.to - o.last_seen.from, .passed = *passed};
    // The order of a writer's log counts for more than a date in the future.
    auto& last = by_writer.try_emplace(*o.writer, drill, &*o.tested).first->second;
    if (IsInFuture(last.first.began, now) || last.first.began <= drill.began)
      last = {drill, &*o.tested};
  };
  const auto latest = [&] {
    std::optional<DrillResult> last;
    for (const auto& [writer, one] : by_writer) KeepLaterDrill(one.first, now, &last);
    return last;
  };
  std::ranges::for_each(known.inventory.objects, consider);
  // A keeper's own drills have the checks that are wanted now, but the kit has no configuration.
  const std::optional<DrillResult> of_keepers = latest();
  for (const auto& [writer, one] : by_writer) {
    if (!one.first.passed && one.first.began == of_keepers->began) failed_checks = *one.second;
  }
  std::ranges::for_each(known.kit_drills, consider);
  return latest();
}

// By the text under which `verify --acknowledge` records it: of a segment in a roll-up, that names
// the roll-up.
bool LossIsAcknowledged(const ledger::Catalog& known, const catalog::Containers& containers,
                        const catalog::Object& object) {
  for (const std::string& store : object.damaged) {
    for (const std::string& name :
         {object.name, *object.In(store).name, containers.OutermostOf(object)}) {
      if (ledger::IsAcknowledged(known, ledger::Finding::LostCopy(store, name))) return true;
    }
  }
  return false;
}

// The upload of the newest snapshot may take as long as its interval, if the store restores later
// revisions without it.
bool IsSnapshotUnderWay(const catalog::Object& object, const std::string& store,
                        const config::Policy& policy, const catalog::Inventory& inventory,
                        const StoreSummary& summary, catalog::Time now) {
  if (!summary.newest_snapshot.has_value() || summary.newest_snapshot->name != object.name ||
      !object.damaged.empty() || !summary.sufficiency.Enough() ||
      std::chrono::abs(now - object.last_seen.to) >= policy.full_every) {
    return false;
  }
  const auto is_there = [&](const catalog::Object& o) { return o.stores.contains(store); };
  return catalog::NewestRestorable(catalog::Only(catalog::PartsOf(inventory, object.timeline),
                                                 is_there)) > object.last_revision;
}

void SummarizeObjects(const config::Cluster& cluster, const ledger::Catalog& known,
                      catalog::Time now, StoreSummary* summary) {
  const catalog::Suspects suspects(known.inventory);
  const catalog::Containers containers(known.inventory);
  const catalog::ExpectedCopies expected(known.inventory, known.own_writer, now);
  const std::set<std::string> redundant = catalog::RedundantLosses(known.inventory);
  const catalog::Object* proven = nullptr;
  for (const catalog::Object& o : known.inventory.objects) {
    // Of a roll-up it matters where its parts are.
    if (o.pruned || o.kind == catalog::Kind::kRollUp) continue;
    if (known.undelivered.contains(o.name)) continue;
    if (o.kind == catalog::Kind::kFull) {
      summary->oldest_snapshot_at =
          std::min(summary->oldest_snapshot_at.value_or(o.last_seen.to), o.last_seen.to);
    }
    if (o.kind == catalog::Kind::kFull && o.Proven() && catalog::Usable(o) && !suspects.Has(o) &&
        (proven == nullptr || proven->timeline != o.timeline ||
         proven->last_revision <= o.last_revision)) {
      proven = &o;
    }
    if (o.kind == catalog::Kind::kSegment && o.damaged.empty() &&
        std::chrono::abs(now - o.last_seen.to) < kSegmentUnderWay) {
      continue;
    }
    if (o.stores.empty() && !o.damaged.empty()) {
      summary->objects_lost +=
          !redundant.contains(o.name) && !LossIsAcknowledged(known, containers, o);
      continue;
    }
    for (const std::string& store : cluster.stores) {
      if (!o.stores.contains(store) && expected.In(store, o) &&
          !IsSnapshotUnderWay(o, store, cluster.policy, known.inventory, *summary, now)) {
        ++summary->copies_missing;
        summary->lacking.insert(store);
      }
      summary->copies_damaged += o.damaged.contains(store);
    }
  }
  if (proven != nullptr) summary->newest_proven = *proven;
}

// Any host's will do: a recovery makes the files of other hosts from it.
std::optional<Risk> BundleAgeRisk(const config::Cluster& cluster,
                                  const catalog::Inventory& inventory, catalog::Time now) {
  // Without an archive there need be no daemon: bundles then come with each `backup`.
  const base::Duration every = cluster.policy.archive()
                                   ? cluster.bundle.every
                                   : std::max(cluster.bundle.every, cluster.policy.full_every);
  bool any = false;
  for (const catalog::Object& o : inventory.objects) {
    if (o.kind != catalog::Kind::kBundle || !catalog::Usable(o)) continue;
    if (!IsOverdue(o.last_seen.to, every, now)) return std::nullopt;
    any = true;
  }
  return Risk{RiskKind::kBundleOverdue,
              any ? "the next bundle is overdue" : "there is no bundle",
              "",
              {Remedy::kTakeBundle}};
}

// A keeper without `bundle.paths` answers only for the keys, which any keeper's bundle may have.
std::vector<Risk> RisksOfBundles(const config::Cluster& cluster,
                                 const catalog::Inventory& inventory,
                                 const std::optional<catalog::Object>& snapshot,
                                 catalog::Time now) {
  const bool takes_bundles = !cluster.bundle.paths.empty();
  std::vector<Risk> risks;
  for (Risk& risk : catalog::BundleRisks(inventory, snapshot.has_value() ? &*snapshot : nullptr,
                                         cluster.bundle.every, now)) {
    const bool of_key = risk.kind == RiskKind::kBundleLacksKey;
    if (of_key) {
      risk.advice = "if you keep it elsewhere, set `encryption_key_elsewhere: true`; otherwise " +
                    risk.advice;
    }
    if (of_key ? !cluster.encryption_key_elsewhere : takes_bundles)
      risks.push_back(std::move(risk));
  }
  if (!takes_bundles) return risks;
  if (const auto age = BundleAgeRisk(cluster, inventory, now)) risks.push_back(*age);
  return risks;
}

// Keepers take their turns in the order of their ids.
size_t KeepersBefore(const config::Policy& policy, const ledger::Catalog& known,
                     const catalog::Timeline& timeline, catalog::Time now) {
  const base::Duration within = std::min(2 * policy.full_every, kAtWorkWithinMax);
  std::set<std::string> before;
  for (const catalog::Object& o : known.inventory.objects) {
    if (o.timeline == timeline && *o.writer < known.own_writer &&
        std::chrono::abs(now - o.last_seen.to) < within) {
      before.insert(*o.writer);
    }
  }
  return before.size();
}

void SummarizeDelivered(const ledger::Catalog& known, const catalog::Timeline& timeline,
                        StoreSummary* summary) {
  for (const catalog::Object& o : known.inventory.objects) {
    if (o.timeline != timeline || known.undelivered.contains(o.name)) continue;
    summary->delivered_revision = std::max(summary->delivered_revision, o.last_revision);
  }
  const catalog::Object* newest =
      catalog::NewestSnapshot(known.inventory, timeline, known.undelivered);
  if (newest != nullptr) summary->newest_snapshot = *newest;
}

std::optional<catalog::Time> CompleteUntil(const catalog::Inventory& inventory,
                                           const catalog::Timeline& timeline,
                                           const catalog::Window& newest) {
  catalog::Time until{0};
  if (const auto watched = inventory.watched.find(timeline);
      watched != inventory.watched.end() && watched->second.first <= newest.last_revision) {
    until = watched->second.second;
  }
  for (const catalog::Object& o : inventory.objects) {
    const bool tells = o.kind == catalog::Kind::kSegment ||
                       (o.kind == catalog::Kind::kFull && !catalog::TakenWithoutQuorum(o));
    if (tells && o.timeline == timeline && o.last_revision <= newest.last_revision) {
      until = std::max(until, o.last_seen.from);
    }
  }
  if (until == catalog::Time(0)) return std::nullopt;
  return std::min(until, newest.to);
}

}  // namespace

// A drill that is dated in the future may have run at any time, so it is ranked for the worse.
void KeepLaterDrill(const std::optional<DrillResult>& drill, catalog::Time now,
                    std::optional<DrillResult>* last) {
  const auto rank = [&](const DrillResult& one) {
    return one.passed && IsInFuture(one.began, now) ? catalog::Time(0) : one.began;
  };
  if (drill.has_value() && (!last->has_value() || rank(**last) <= rank(*drill))) *last = drill;
}

StoreSummary Summarize(const config::Cluster& cluster, const ledger::Catalog& known,
                       const std::vector<std::string>& unopened, catalog::Time now,
                       const std::vector<std::string>& recipients) {
  const catalog::Inventory& inventory = known.inventory;
  StoreSummary summary{.findings = known.findings.size(), .unreadable = unopened};
  for (const auto& [store, why] : known.unreadable) summary.unreadable.push_back(store);

  for (const catalog::TimelineWindows& timeline : catalog::FindWindows(inventory)) {
    summary.holes += timeline.holes.size();
    if (!timeline.living) continue;
    summary.timeline = timeline.timeline;
    summary.mark = MarkOf(inventory, timeline.timeline);
    SummarizeDelivered(known, timeline.timeline, &summary);
    if (timeline.windows.empty()) continue;
    summary.restorable_until = timeline.windows.back().to;
    summary.complete_until = CompleteUntil(inventory, timeline.timeline, timeline.windows.back());
    summary.restorable_revision = timeline.windows.back().last_revision;
    summary.window = timeline.windows.back().to - timeline.windows.back().from;
    summary.sufficiency =
        CheckSufficiency(catalog::PartsOf(inventory, timeline.timeline),
                         {.recipients = recipients,
                          .stores = cluster.stores,
                          .now = now,
                          .lag_max = std::max(RpoLimit(cluster.policy), kSegmentUnderWay)});
  }

  const std::optional<catalog::Alarm> alarm = catalog::FindAlarm(inventory);
  if (alarm.has_value()) {
    summary.alarm = alarm->why;
    summary.alarm_is_dispute = !alarm->suspects.empty() &&
                               std::ranges::all_of(alarm->suspects, [](const catalog::Object* one) {
                                 return catalog::IsDisputed(*one);
                               });
    summary.alarm_awaits_snapshot = alarm->suspects.empty();
    summary.last_good = alarm->last_good;
  }
  SummarizeObjects(cluster, known, now, &summary);
  summary.bundle_risks = RisksOfBundles(cluster, inventory, summary.newest_snapshot, now);
  if (const std::optional<catalog::Object>& newest = summary.newest_snapshot; newest.has_value()) {
    summary.tested = FindTested(known, *newest, cluster.stores, now + kClockSkewMax);
    summary.keepers_before = KeepersBefore(cluster.policy, known, newest->timeline, now);
  }
  summary.drill = LastDrill(known, now);
  return summary;
}

}  // namespace agent
