// In which of a keeper's stores an object belongs. Its own objects belong in all of them. Another
// keeper may have other stores, such as its own disk, and records do not list them: its object
// belongs where a later one of that keeper is. Immutable; thread-safe.
#pragma once

#include <map>
#include <string>
#include <utility>

#include "catalog/inventory.h"

namespace catalog {

class ExpectedCopies {
 public:
  // `own_writer` is empty on a host that has never written.
  ExpectedCopies(const Inventory& inventory, std::string own_writer, Time now);

  // Requires an object of the inventory.
  bool In(const std::string& store, const Object& object) const;

 private:
  // A date in the future is not later than those that follow it, so each kind is compared apart.
  using Series = std::pair<std::string, bool>;
  Series SeriesOf(const Object& object) const;

  const std::string own_writer_;
  const Time now_;
  std::map<Series, std::map<std::string, Time>> newest_;  // then by store
};

}  // namespace catalog
