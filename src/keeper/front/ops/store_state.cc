#include "ops/store_state.h"

#include <algorithm>

namespace ops {

std::string_view StoreState(const agent::StoreSummary& summary, const std::string& store) {
  if (std::ranges::count(summary.unreadable, store) > 0) return "down";
  const bool lacks = summary.lacking.contains(store);
  // No store has an intact copy of a lost object.
  if (summary.objects_lost > 0 || (lacks && summary.copies_damaged == summary.copies_missing)) {
    return "damaged";
  }
  const bool lags = std::ranges::count(summary.sufficiency.lagging_stores, store) > 0;
  return lacks || lags ? "behind" : "ok";
}

}  // namespace ops
