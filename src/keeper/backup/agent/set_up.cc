#include "agent/set_up.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "catalog/drills.h"
#include "catalog/secrets.h"

namespace agent {
namespace {

std::string RecipientsFact(const catalog::Object& snapshot) {
  const std::set<std::string> sorted(snapshot.recipients->begin(), snapshot.recipients->end());
  return fmt::format("recipients {}", fmt::join(sorted, ","));
}

// The first fact of the snapshot that the drill lacks, for people.
std::string WhatHasChanged(const catalog::Object& snapshot, const SetUp& needed,
                           const catalog::Object& drill) {
  if (!drill.tested.contains(RecipientsFact(snapshot))) return "these recipients";
  for (const std::string& fact : needed) {
    if (!drill.tested.contains(fact)) return fact;
  }
  return "";
}

}  // namespace

SetUp SetUpOfSnapshot(const catalog::Inventory& inventory, const catalog::Object& snapshot) {
  SetUp facts = {RecipientsFact(snapshot)};
  if (!snapshot.storage_version->empty())
    facts.insert("storage version " + *snapshot.storage_version);
  for (const std::string& prefix : *snapshot.encryptions) facts.insert("key " + prefix);
  if (!snapshot.encryptions->empty()) facts.merge(catalog::PresentSecrets(inventory));
  return facts;
}

std::string FactOfStore(const ledger::Catalog& known, const std::string& store) {
  const auto id = known.store_ids.find(store);
  return id != known.store_ids.end() ? "store " + id->second : "store named " + store;
}

const catalog::Object* NewestSnapshotIn(const catalog::Inventory& inventory,
                                        const catalog::Timeline& timeline,
                                        const std::string& store) {
  const catalog::Object* newest = nullptr;
  for (const catalog::Object& o : inventory.objects) {
    if (o.kind != catalog::Kind::kFull || o.timeline != timeline || o.pruned) continue;
    if (o.stores.contains(store) && (newest == nullptr || newest->last_revision <= o.last_revision))
      newest = &o;
  }
  return newest;
}

Tested FindTested(const ledger::Catalog& known, const catalog::Object& newest_snapshot,
                  const std::vector<std::string>& stores, catalog::Time until) {
  std::vector<const catalog::Object*> drills;
  const auto consider = [&](const catalog::Object& o) {
    if (!o.pruned && catalog::DrillPassed(o) == true && !o.tested->empty() &&
        o.last_seen.from <= until) {
      drills.push_back(&o);
    }
  };
  std::ranges::for_each(known.inventory.objects, consider);
  std::ranges::for_each(known.kit_drills, consider);
  std::ranges::stable_sort(drills, std::ranges::greater(),
                           [](const catalog::Object* drill) { return drill->last_seen.from; });

  Tested tested{.needed = SetUpOfSnapshot(known.inventory, newest_snapshot)};
  if (!drills.empty())
    tested.lacking = WhatHasChanged(newest_snapshot, tested.needed, *drills.front());
  std::erase_if(drills, [&](const catalog::Object* drill) {
    return !std::ranges::includes(*drill->tested, tested.needed);
  });
  const catalog::Object* oldest = drills.empty() ? nullptr : drills.front();
  if (oldest != nullptr) tested.lacking.clear();

  for (const std::string& store : stores) {
    if (NewestSnapshotIn(known.inventory, newest_snapshot.timeline, store) == nullptr) continue;
    const std::string fact = FactOfStore(known, store);
    tested.needed.insert(fact);
    if (oldest == nullptr) continue;
    const auto found = std::ranges::find_if(
        drills, [&](const catalog::Object* drill) { return drill->tested.contains(fact); });
    if (found == drills.end()) {
      tested.lacking = "store " + store;
      oldest = nullptr;
    } else if ((*found)->last_seen.from < oldest->last_seen.from) {
      oldest = *found;
    }
  }
  if (oldest != nullptr) {
    tested.at = oldest->last_seen.from;
    tested.by_drill = *oldest->tested;
  }
  return tested;
}

}  // namespace agent
