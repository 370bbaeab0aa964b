#include "ops/remains.h"

#include <string>

#include "base/status.h"
#include "catalog/plan.h"

namespace ops {

absl::Status WithWhatRemains(const absl::Status& failure, const catalog::Inventory& inventory,
                             const std::vector<repository::BadCopy>& bad_copies) {
  if (!absl::IsDataLoss(failure) || bad_copies.empty()) return failure;
  catalog::Inventory remaining = inventory;
  for (catalog::Object& object : remaining.objects) {
    for (const repository::BadCopy& bad : bad_copies) {
      if (bad.name != object.name || !absl::IsDataLoss(bad.why)) continue;
      object.stores.erase(bad.store);
      object.damaged.insert(bad.store);
    }
  }
  const std::string flags = catalog::NewestPointFlags(remaining);
  if (flags.empty()) {
    return base::MakeStatus(failure.code(), "{}; without it nothing can be restored",
                            base::Message(failure));
  }
  return base::MakeStatus(failure.code(), "{}; without it the newest restore point is {}",
                          base::Message(failure), flags);
}

}  // namespace ops
