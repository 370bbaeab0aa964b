#include "catalog/damage.h"

namespace catalog {

Inventory WithDamage(Inventory inventory,
                     const std::set<std::pair<std::string, std::string>>& copies) {
  for (Object& object : inventory.objects) {
    for (auto copy = copies.lower_bound({object.name, ""});
         copy != copies.end() && copy->first == object.name; ++copy) {
      object.stores.erase(copy->second);
      object.damaged.insert(copy->second);
    }
  }
  return inventory;
}

Inventory WithoutDamage(Inventory inventory) {
  for (Object& object : inventory.objects) {
    for (const std::string& store : object.damaged) object.stores.insert(store);
    object.damaged.clear();
  }
  return inventory;
}

}  // namespace catalog
