// A keeper that could not read the earlier backups, because their store was down, their signer
// unknown or their upload still running, began its timeline blind. A reader of both timelines
// decides what that keeper would have decided. Pure; any thread.
#pragma once

#include <set>

#include "absl/functional/function_ref.h"
#include "catalog/inventory.h"

namespace ledger {

// Marks the first snapshot of each `blind` timeline that does not continue the earlier ones, unless
// it `was_accepted`.
void JudgeBlindStarts(const std::set<catalog::Timeline>& blind,
                      absl::FunctionRef<bool(const catalog::Object&)> was_accepted,
                      catalog::Inventory* inventory);

}  // namespace ledger
