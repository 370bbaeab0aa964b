#include "catalog/expected_copies.h"

#include <algorithm>
#include <utility>

namespace catalog {

ExpectedCopies::ExpectedCopies(const Inventory& inventory, std::string own_writer, Time now)
    : own_writer_(std::move(own_writer)), now_(now) {
  for (const Object& object : inventory.objects) {
    if (*object.writer == own_writer_) continue;
    std::map<std::string, Time>& newest = newest_[SeriesOf(object)];
    for (const std::string& store : object.stores) {
      // This keeper rolls up for one that is gone, into its own stores.
      if (object.held.contains(store)) continue;
      newest[store] = std::max(newest[store], object.last_seen.to);
    }
  }
}

ExpectedCopies::Series ExpectedCopies::SeriesOf(const Object& object) const {
  return {*object.writer, object.last_seen.to > now_};
}

bool ExpectedCopies::In(const std::string& store, const Object& object) const {
  if (*object.writer == own_writer_ || object.damaged.contains(store)) return true;
  const std::map<std::string, Time>& newest = newest_.at(SeriesOf(object));
  const auto found = newest.find(store);
  return found != newest.end() && found->second >= object.last_seen.to;
}

}  // namespace catalog
