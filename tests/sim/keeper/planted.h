// Bugs that are planted on purpose, each of which a checker must catch. They are decorators around
// the product, or lies in its configuration or catalog: the product has no switch for them.
#pragma once

#include <array>
#include <memory>
#include <string_view>

#include "catalog/inventory.h"
#include "stores/store.h"

namespace keeper_sim {

enum class Plant {
  kNone,
  kTrustAcknowledgement,  // a write that a store acknowledged is "confirmed" from a local cache
  kDamageSpreads,         // one damaged object makes every store unreadable
  kNoRecoveryKey,         // backups are encrypted for the host's identity alone
  kIgnoreRecipients,      // `status` and a restore take every backup to open for every identity
  kScheduledBundles,      // a new encryption key gets into the next scheduled bundle only
  kBelieveDates,          // `prune` takes the dates of a clock that was behind at their word
  kIgnoreWindow,          // retention keeps no recovery window
  kStaleSource,           // the daemon reads from members without a quorum
  kTrustClusterId,        // whoever has the cluster's id is taken for a member
  kStaleLoss,             // lost revisions are counted by one member, with or without a quorum
  kSelfAccept,            // an alarm is accepted without a person
  kLateStatusClock,       // `status` measures the RPO by a clock that is behind
  kGiveUpOnStore,         // a store that failed once is never tried again
  kKeepScratch,           // the downloaded snapshot is not removed
  kPlanByNumbers,         // a reader goes by revision numbers alone, as release 0.3 does
};

struct PlantInfo {
  Plant plant;
  std::string_view name;
  int guarantee;  // that it breaks
  // Faults that are drawn more often in the search for it, to keep that short.
  std::array<std::string_view, 2> favoured = {};
  bool wide = false;  // only the wide world shows it
};
inline constexpr std::array<PlantInfo, 15> kPlants = {{
    {Plant::kTrustAcknowledgement,
     "trust-acknowledgement",
     1,
     {"store: acknowledging without storing", "operator: backup"}},
    {Plant::kDamageSpreads, "damage-spreads", 2, {"store: object removed"}},
    {Plant::kNoRecoveryKey, "no-recovery-key", 3},
    {Plant::kIgnoreRecipients, "ignore-recipients", 3, {}, true},
    {Plant::kScheduledBundles,
     "scheduled-bundles",
     4,
     {"operator: encryption key rotated, and backup"},
     true},
    {Plant::kBelieveDates, "believe-dates", 4, {"keeper: clock stepped", "operator: prune"}, true},
    {Plant::kIgnoreWindow, "ignore-window", 4, {"operator: prune"}},
    {Plant::kStaleSource, "stale-source", 5, {"cluster: member lagging"}},
    {Plant::kTrustClusterId, "trust-cluster-id", 5, {"cluster: first member wiped"}, true},
    {Plant::kStaleLoss, "stale-loss", 6, {"cluster: member lagging"}},
    {Plant::kSelfAccept, "self-accept", 7, {"cluster: wiped"}},
    {Plant::kLateStatusClock, "late-status-clock", 8},
    {Plant::kGiveUpOnStore, "give-up-on-store", 9, {"store: full"}},
    {Plant::kKeepScratch, "keep-scratch", 12},
    {Plant::kPlanByNumbers, "plan-by-numbers", 15},
}};

std::unique_ptr<stores::Store> WithWriteCache(std::unique_ptr<stores::Store> store,
                                              const base::Clock& clock);
std::unique_ptr<stores::Store> GivingUp(std::unique_ptr<stores::Store> store);

// Takes from an inventory what the code with that bug did not look at.
void Blind(Plant plant, catalog::Inventory* inventory);

// Whether an object of this name holds backed-up data, as opposed to records about it.
bool HoldsData(std::string_view name);

}  // namespace keeper_sim
