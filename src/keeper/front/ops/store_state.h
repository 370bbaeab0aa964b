// One word for a store's state, for `status` and the dashboard. A pure function; any thread.
#pragma once

#include <string>
#include <string_view>

#include "agent/verdict.h"

namespace ops {

// "down", "damaged", "behind" (it lacks copies that another store has) or "ok". Each but the last
// comes with a risk.
std::string_view StoreState(const agent::StoreSummary& summary, const std::string& store);

}  // namespace ops
