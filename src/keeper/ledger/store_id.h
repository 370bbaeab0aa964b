// The id by which a store is known, whatever a configuration calls it. Blocking; any thread.
#pragma once

#include <map>
#include <string>

#include "absl/status/statusor.h"
#include "ledger/record.h"
#include "stores/store.h"

namespace ledger {

// 16 hex digits. NotFound; DataLoss when the object is damaged.
absl::StatusOr<std::string> ReadStoreId(stores::Store& store, const std::string& cluster,
                                        const stores::Deadline& deadline);
// The same, but a store without an intact id gets one that is derived from `seed`.
absl::StatusOr<std::string> EnsureStoreId(stores::Store& store, const std::string& cluster,
                                          const std::string& seed,
                                          const stores::Deadline& deadline);

using StoreIds = std::map<std::string, std::string>;  // by the stores' names

// From a writer's names to the reader's, for the stores that both have. Copies of one store share
// its id: such a store keeps its name.
Renaming MatchStores(const StoreIds& writer, const StoreIds& reader);

}  // namespace ledger
