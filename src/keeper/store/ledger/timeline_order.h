// The order of a cluster's timelines. Pure functions; any thread.
#pragma once

#include <map>
#include <vector>

#include "catalog/inventory.h"
#include "ledger/record.h"

namespace ledger {

// When each timeline began: by the clocks of those who said so first, and after the one it follows,
// whatever they said.
std::map<catalog::Timeline, Time> BeginningTimes(
    const std::map<catalog::Timeline, Beginning>& beginnings);
// Oldest first; those with an unknown beginning come last.
void SortByBeginning(const std::map<catalog::Timeline, Beginning>& beginnings,
                     std::vector<catalog::Timeline>* timelines);
// Puts the objects into the order of their timelines.
void SortByTimeline(catalog::Inventory* inventory);

// Keepers that start together cannot see each other's timelines. Such a one is no break in history,
// so it does not become the current one before it has a snapshot, by which it is judged.
void PutEmptyTwinsFirst(const std::map<catalog::Timeline, Beginning>& beginnings,
                        catalog::Inventory* inventory);

}  // namespace ledger
