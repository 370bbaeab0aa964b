// Which of the objects that stay take the place of one that is deleted. They are read back first.
// Pure; pointers into the inventory are valid as long as it is unchanged.
#pragma once

#include <map>
#include <unordered_set>
#include <vector>

#include "catalog/bundles.h"
#include "catalog/coverage.h"
#include "catalog/inventory.h"
#include "catalog/retention.h"
#include "catalog/windows.h"

namespace catalog {

class Replacements {
 public:
  Replacements(const Inventory& inventory, const RetentionPlan& plan);

  // For a snapshot, segment or roll-up: the next snapshot that stays, else the newest of all; if
  // that is suspect, also the next or newest sound one. For a snapshot also whatever restores its
  // revision from now on. For a bundle the next ones of its host: any, a whole one, and one with
  // each of its keys. Empty for a drill's report, and when nothing intact stays.
  std::vector<const Object*> Of(const Object& object) const;
  // The segments that a rewrap may have moved out of a roll-up: the rewrapped ones that stay within
  // its range, of any keeper. Empty for other kinds.
  std::vector<const Object*> MovedOutOf(const Object& roll_up) const;

 private:
  std::vector<const Object*> OfBundle(const Object& bundle) const;

  struct Staying {
    Parts parts;
    std::vector<Range> archived;
  };
  std::map<Timeline, Staying> staying_;
  std::vector<HostBundles> hosts_;
  std::unordered_set<const Object*> kept_;
  std::vector<const Object*> snapshots_;  // that stay, oldest first
  std::vector<const Object*> sound_snapshots_;
};

}  // namespace catalog
