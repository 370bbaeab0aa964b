// Corrects what the logs say of where objects are by what the stores list. For this layer's own
// use; blocking, one thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "absl/container/flat_hash_map.h"
#include "absl/status/status.h"
#include "catalog/inventory.h"
#include "ledger/log_reader.h"
#include "stores/store.h"

namespace ledger {

// The objects that a store lists, in a few bytes each: there may be a million.
class Listing {
 public:
  void Add(const stores::ObjectInfo& object) { bytes_[Hash(object.name)] = object.bytes; }
  bool Has(std::string_view name) const { return bytes_.contains(Hash(name)); }
  std::optional<uint64_t> BytesOf(std::string_view name) const {
    const auto found = bytes_.find(Hash(name));
    return found == bytes_.end() ? std::nullopt : std::optional(found->second);
  }

 private:
  static size_t Hash(std::string_view name) { return std::hash<std::string_view>()(name); }
  absl::flat_hash_map<size_t, uint64_t> bytes_;  // by the hash of the name
};

// Logs call a store what the configuration of their writer called it. A copy that they place in a
// store whose name is not among `names` is placed in each store that lists it instead.
void AdoptRenamedCopies(const std::set<std::string>& names,
                        const std::map<std::string, const Listing*>& listings,
                        catalog::Inventory* inventory);

// The objects of other writers than `own_writer` that no record places in one of `names`, nor a
// later one of the same writer and kind that cannot have overtaken it. A log may reach a shared
// store before such an object does.
std::set<std::string> UndeliveredObjects(const std::set<std::string>& names,
                                         const std::string& own_writer,
                                         const catalog::Inventory& inventory);

// A copy in a store that is not among `names` restores nothing for this reader, and that may well
// be one of its own stores under another name, which has lost the object. So an object without any
// other copy is expected in each of `names`, for MarkMissingCopies to look for it.
void ExpectInOwnStores(const std::set<std::string>& names, catalog::Inventory* inventory);

// Marks the copies as damaged that store `name` should have and lacks, or has with a wrong size. An
// error is of the store.
absl::Status MarkMissingCopies(const std::string& name, stores::Store& store,
                               const Listing& listing, const NextDeadline& deadline,
                               catalog::Inventory* inventory);

}  // namespace ledger
