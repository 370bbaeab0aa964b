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
// The same, but a store without an intact id gets one that is derived from `seed`. Its first half
// stands for the store's location, so that an emptied store is recognized, unless it is `fresh`:
// nothing that was there before is missed.
absl::StatusOr<std::string> EnsureStoreId(stores::Store& store, const std::string& cluster,
                                          const std::string& seed, const stores::Deadline& deadline,
                                          bool fresh = false);

using StoreIds = std::map<std::string, std::string>;  // by the stores' names

// From a writer's names to the reader's, for the stores that both have. Copies of one store share
// its id: such a store keeps its name.
//
// A store with the name of one of the reader's and another id keeps it only if the reader
// `is_writer` or both ids are of one location: it was emptied, and has lost the objects. Otherwise
// it is taken for another host's disk and becomes "#ID", a name that checkpoints pass on.
Renaming MatchStores(const StoreIds& writer, const StoreIds& reader, bool is_writer);

}  // namespace ledger
