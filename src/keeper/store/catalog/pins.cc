#include "catalog/pins.h"

#include <algorithm>
#include <iterator>
#include <vector>

#include "catalog/bundles.h"
#include "catalog/coverage.h"
#include "catalog/plan.h"
#include "catalog/rollup.h"
#include "catalog/timetable.h"
#include "catalog/windows.h"

namespace catalog {
namespace {

using ObjectSet = std::set<const Object*>;

// The snapshot and the segments that restore the segment's last revision; empty: none do.
ObjectSet ChainTo(const Inventory& inventory, const Object& segment) {
  const Parts parts = PartsOf(inventory, segment.timeline);
  const Object* const base = ChooseBase(parts, Archived(parts.segments), segment.last_revision);
  if (base == nullptr) return {};
  ObjectSet chain = {base};
  if (base->last_revision >= segment.last_revision) return chain;
  for (const Piece& piece :
       Cover(parts.segments, {base->last_revision + 1, segment.last_revision})) {
    chain.insert(piece.segment);
  }
  return chain;
}

// The bundles for the keys of a snapshot that only `leftovers` have.
ObjectSet LeftoverKeysOf(const Inventory& inventory, const Object& snapshot,
                         const ObjectSet& leftovers) {
  ObjectSet needed;
  for (const HostBundles& host : BundlesByHost(inventory)) {
    KeyNames lacking = *snapshot.encryptions;
    ObjectSet nearest = BundlesFor(host, lacking, SeenOf(snapshot).to,
                                   [](const Object& bundle) { return SeenOf(bundle).to; });
    for (const Object* bundle : host.all) {
      if (leftovers.contains(bundle)) continue;
      lacking = KeysNotIn(*bundle, std::move(lacking));
      std::erase_if(nearest, [&](const Object* one) {
        return !one->plain_sha256.empty() && one->plain_sha256 == bundle->plain_sha256;
      });
    }
    if (!lacking.empty()) needed.merge(nearest);
  }
  return needed;
}

}  // namespace

std::set<std::string> RevivePinned(Inventory* inventory,
                                   absl::FunctionRef<bool(const Object&)> stored) {
  std::vector<const Object*> pins;
  for (const Object& object : inventory->objects) {
    if (object.pinned) pins.push_back(&object);
  }
  if (pins.empty()) return {};
  std::vector<Object*> candidates;
  for (Object& object : inventory->objects) {
    if (object.pruned && stored(object)) candidates.push_back(&object);
  }
  if (candidates.empty()) return {};

  ObjectSet needed(pins.begin(), pins.end());
  std::erase_if(pins, [&](const Object* pin) {
    return pin->kind == Kind::kSegment && !ChainTo(*inventory, *pin).empty();
  });
  for (Object* object : candidates) object->pruned = false;
  const ObjectSet leftovers(candidates.begin(), candidates.end());
  for (const Object* pin : pins) {
    if (pin->pruned) continue;
    const ObjectSet chain =
        pin->kind == Kind::kSegment ? ChainTo(*inventory, *pin) : ObjectSet{pin};
    for (const Object* part : chain) {
      needed.insert(part);
      if (part->kind == Kind::kFull) needed.merge(LeftoverKeysOf(*inventory, *part, leftovers));
    }
  }

  // A roll-up stays or goes as a whole.
  const Containers containers(*inventory);
  std::set<std::string> roll_ups;
  for (const Object* object : needed) roll_ups.insert(containers.OutermostOf(*object));
  roll_ups.erase("");
  std::set<std::string> revived;
  for (Object* object : candidates) {
    object->pruned =
        !needed.contains(object) && !roll_ups.contains(containers.OutermostOf(*object));
    if (!object->pruned) revived.insert(object->name);
  }
  return revived;
}

}  // namespace catalog
