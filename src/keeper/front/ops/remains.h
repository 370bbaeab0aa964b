// What can still be restored after a restore has met damage. A pure function.
#pragma once

#include <absl/status/status.h>

#include <vector>

#include "catalog/inventory.h"
#include "repository/fetch.h"

namespace ops {

// `failure`, and if damage caused it, the newest restore point that needs none of `bad_copies`.
absl::Status WithWhatRemains(const absl::Status& failure, const catalog::Inventory& inventory,
                             const std::vector<repository::BadCopy>& bad_copies);

}  // namespace ops
