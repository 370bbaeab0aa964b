// G3: whether one store and one identity are enough for the newest restore point, however many
// keepers write. Pure functions, thread-safe.
#pragma once

#include <string>
#include <vector>

#include "catalog/inventory.h"
#include "catalog/windows.h"

namespace agent {

struct Sufficiency {
  bool no_common_recipient = false;  // no single identity restores the newest revision
  bool own_recipients_lag = false;   // only other keepers' recipients open the newest backups
  std::vector<std::string> lagging_stores;  // alone, these restore no recent revision

  bool Enough() const {
    return !no_common_recipient && !own_recipients_lag && lagging_stores.empty();
  }
};

struct SufficiencyQuery {
  std::vector<std::string> recipients;  // of the configuration; may be empty
  std::vector<std::string> stores;
  catalog::Time now{0};
  // Keepers close their segments at different times, so one is always ahead. Lag counts after this.
  base::Duration lag_max{0};
};
// `parts` are those of the current timeline.
Sufficiency CheckSufficiency(const catalog::Parts& parts, const SufficiencyQuery& query);

}  // namespace agent
