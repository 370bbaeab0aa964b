// A restore, a wipe or a revert ends one timeline and begins the next, but a person who asks about
// last week does not know their names. So readers go through the timelines in turn, and mark each
// break. Pure functions, thread-safe.
#pragma once

#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "catalog/inventory.h"
#include "changes/describe.h"
#include "history/context.h"

namespace history {

// The one that is `named`. Without a name, those that lead to the current one, oldest first: a
// rehearsal's copy or a wiped member that the cluster outlived is no part of its past.
absl::StatusOr<std::vector<catalog::Timeline>> TimelinesToRead(const Backups& backups,
                                                               const std::string& named);
// Of those that lead to the current one, the ones before `timeline`. None if it is not among them.
std::vector<catalog::Timeline> TimelinesBefore(const Backups& backups,
                                               const catalog::Timeline& timeline);

struct Break {
  // The last or the first that the backups tell of a timeline.
  struct Side {
    catalog::Timeline timeline;
    int64_t revision = 0;  // 0: they tell nothing
    catalog::Time time{0};
  };
  Side before, after;
};
Break BreakBetween(const catalog::Inventory& inventory, const catalog::Timeline& before,
                   const catalog::Timeline& after);
// "break in history: the backups go from revision 57 (TIME) to revision 1000057 (TIME)".
std::string BreakText(const Break& history_break);
nlohmann::json ToJson(const Break& history_break);

// Makes the commands of `target` read that timeline.
changes::CommandTarget InTimeline(changes::CommandTarget target,
                                  const catalog::Inventory& inventory,
                                  const catalog::Timeline& timeline);

}  // namespace history
