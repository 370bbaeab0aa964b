// What a drill was tried with, and whether that is still so.
//
// A drill that passed last week says nothing once the Secrets have a new key, or the backups go to
// another bucket. So each report lists the facts under which it passed, such as "key
// k8s:enc:aescbc:v1:key1:" or "store 5f1c0a7e9b3d2468", and counts only while it has those of the
// newest snapshot. Keepers have different stores, so each store may have its own drill.
//
// The texts are stored: never change them. Pure functions; any thread.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "catalog/inventory.h"
#include "ledger/load.h"

namespace agent {

using SetUp = std::set<std::string>;

// How far a drill went. A failed one has those that only a keeper's configuration asks for.
inline constexpr char kServerStarted[] = "started server";
inline constexpr char kApiServerStarted[] = "started kube-apiserver";
inline constexpr char kKnownKeysChecked[] = "checked known keys";
// It did not restore the newest point, so it says nothing of why another drill failed.
inline constexpr char kOlderPoint[] = "an older point";

// Its recipients, its storage version, the keys of its values, and the secrets that hosts have now.
SetUp SetUpOfSnapshot(const catalog::Inventory& inventory, const catalog::Object& snapshot);
// Of a store, by its name in this keeper's configuration.
std::string FactOfStore(const ledger::Catalog& known, const std::string& store);
// The newest snapshot of the timeline that the store has intact; null: none.
const catalog::Object* NewestSnapshotIn(const catalog::Inventory& inventory,
                                        const catalog::Timeline& timeline,
                                        const std::string& store);

struct Tested {
  SetUp needed;
  // Since when every store has had a drill with that set-up. None: one has not.
  std::optional<catalog::Time> at;
  SetUp by_drill;  // all facts of the drill at that time
  // What no drill has passed with, for people: "store disk". Empty also if none has passed at all.
  std::string lacking;
};
// Drills that are dated after `until` do not count, nor do stores without a snapshot.
Tested FindTested(const ledger::Catalog& known, const catalog::Object& newest_snapshot,
                  const std::vector<std::string>& stores, catalog::Time until);

}  // namespace agent
