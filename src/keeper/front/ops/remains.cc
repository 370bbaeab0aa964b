#include "ops/remains.h"

#include <set>
#include <string>
#include <utility>

#include "base/status.h"
#include "catalog/damage.h"
#include "catalog/plan.h"

namespace ops {

absl::Status WithWhatRemains(const absl::Status& failure, const catalog::Inventory& inventory,
                             const std::vector<repository::BadCopy>& bad_copies) {
  if (!absl::IsDataLoss(failure) || bad_copies.empty()) return failure;
  std::set<std::pair<std::string, std::string>> damaged;
  for (const repository::BadCopy& bad : bad_copies) {
    if (absl::IsDataLoss(bad.why)) damaged.emplace(bad.name, bad.store);
  }
  const std::string flags = catalog::NewestPointFlags(catalog::WithDamage(inventory, damaged));
  if (flags.empty()) {
    return base::MakeStatus(failure.code(), "{}; without it nothing can be restored",
                            base::Message(failure));
  }
  return base::MakeStatus(failure.code(), "{}; without it the newest restore point is {}",
                          base::Message(failure), flags);
}

}  // namespace ops
