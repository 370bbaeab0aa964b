#include "ledger/locate.h"

#include <algorithm>
#include <utility>
#include <vector>

namespace ledger {
namespace {

// A listing may lag, so an object that it lacks is asked for. Once so many were really missing the
// listing is trusted: an emptied store must not cost a request for each object.
constexpr int kMissingConfirmedMax = 32;
// Uploads of segments overlap, so one may be overtaken for as long as its attempts take.
constexpr catalog::Time kOvertakenMax = std::chrono::minutes(10);

// Places the copy that the logs have in store `from` in store `to`.
void AddCopyAs(const std::string& from, const std::string& to, catalog::Object* object) {
  object->stores.insert(to);
  if (object->held.contains(from)) object->held[to] = object->held[from];
  if (object->rolls.contains(from)) object->rolls.insert(to);
}

// An object that no store under its present name is said to have is expected in the stores that
// took over from its old ones, so that it is found missing there and does not count as intact.
void ExpectInSuccessors(const std::set<std::string>& names,
                        const std::map<std::string, std::set<std::string>>& successors,
                        catalog::Inventory* inventory) {
  for (catalog::Object& object : inventory->objects) {
    const catalog::Shared<std::set<std::string>> stated = object.stores;
    const auto named = [&](const std::string& store) { return names.contains(store); };
    if (object.pruned || std::any_of(stated.begin(), stated.end(), named)) continue;
    for (const std::string& old : stated) {
      const auto found = successors.find(old);
      if (found == successors.end()) continue;
      for (const std::string& name : found->second) {
        if (object.stores.contains(name) || object.damaged.contains(name)) continue;
        AddCopyAs(old, name, &object);
      }
      object.stores.erase(old);
      object.held.erase(old);
    }
  }
}

}  // namespace

void AdoptRenamedCopies(const std::set<std::string>& names,
                        const std::map<std::string, const Listing*>& listings,
                        catalog::Inventory* inventory) {
  catalog::SharedPool<std::set<std::string>> pool;
  std::map<std::string, std::set<std::string>> successors;  // by old name
  // A store that held an object beside one of the reader's is not that store under an old name.
  std::map<std::string, std::set<std::string>> beside;
  for (catalog::Object& object : inventory->objects) {
    const catalog::Shared<std::set<std::string>> stated = object.stores;
    for (const std::string& old : stated) {
      if (names.contains(old)) continue;
      bool adopted = false;
      for (const auto& [name, listing] : listings) {
        // What was rolled up since the store got its new name is stated under that name.
        const bool restated = object.held.contains(name) && !object.held.contains(old);
        // A record without store ids may have put it into a roll-up under the old name alone.
        const bool moved = object.held.contains(old) && object.stores.contains(name) &&
                           !listing->Has(object.In(name).name) && listing->Has(object.In(old).name);
        if (moved) AddCopyAs(old, name, &object);
        if (stated.contains(name) && !restated && !moved) {
          beside[old].insert(name);
          continue;
        }
        if (object.stores.contains(name)) {
          adopted = true;
        } else if (!object.damaged.contains(name) && listing->Has(object.In(old).name)) {
          AddCopyAs(old, name, &object);
          adopted = true;
        }
        if (object.stores.contains(name)) successors[old].insert(name);
      }
      if (!adopted) continue;
      object.stores.erase(old);
      object.held.erase(old);
      pool.Join(&object.stores);
    }
  }
  for (const auto& [old, others] : beside) {
    for (const std::string& name : others) successors[old].erase(name);
    if (successors[old].empty()) successors.erase(old);
  }
  if (!successors.empty()) ExpectInSuccessors(names, successors, inventory);
}

std::set<std::string> UndeliveredObjects(const std::set<std::string>& names,
                                         const std::string& own_writer,
                                         const catalog::Inventory& inventory) {
  const auto own = [&](const std::string& store) { return names.contains(store); };
  std::map<std::pair<std::string_view, catalog::Kind>, catalog::Time> newest_delivered;
  std::vector<const catalog::Object*> elsewhere;
  for (const catalog::Object& o : inventory.objects) {
    if (*o.writer == own_writer) continue;
    if (std::any_of(o.stores.begin(), o.stores.end(), own) ||
        std::any_of(o.damaged.begin(), o.damaged.end(), own)) {
      catalog::Time& newest = newest_delivered[{*o.writer, o.kind}];
      newest = std::max(newest, o.last_seen.to);
    } else if (o.Available()) {
      elsewhere.push_back(&o);
    }
  }
  std::set<std::string> undelivered;
  for (const catalog::Object* o : elsewhere) {
    const catalog::Time slack =
        o->kind == catalog::Kind::kSegment ? kOvertakenMax : catalog::Time(0);
    if (o->last_seen.to + slack > newest_delivered[{*o->writer, o->kind}])
      undelivered.insert(o->name);
  }
  return undelivered;
}

void ExpectInOwnStores(const std::set<std::string>& names, catalog::Inventory* inventory) {
  const auto own = [&](const std::string& store) { return names.contains(store); };
  for (catalog::Object& object : inventory->objects) {
    const catalog::Shared<std::set<std::string>> stated = object.stores;
    if (!object.Available() || std::any_of(stated.begin(), stated.end(), own)) continue;
    object.stores.clear();
    for (const std::string& name : names) {
      if (!object.damaged.contains(name)) AddCopyAs(*stated.begin(), name, &object);
    }
  }
}

absl::Status MarkMissingCopies(const std::string& name, stores::Store& store,
                               const Listing& listing, const NextDeadline& deadline,
                               catalog::Inventory* inventory) {
  std::map<std::string, std::optional<uint64_t>> asked;  // sizes, by the name in the store
  int missing = 0;
  for (catalog::Object& object : inventory->objects) {
    if (object.pruned || !object.stores.contains(name)) continue;
    const catalog::Extent extent = object.In(name);
    const auto fits = [&](const std::optional<uint64_t>& bytes) {
      if (!bytes.has_value()) return false;
      return extent.name == object.name ? *bytes == object.stored_bytes
                                        : *bytes >= extent.offset + object.stored_bytes;
    };
    const std::optional<uint64_t> listed = listing.BytesOf(extent.name);
    if (fits(listed)) continue;
    const auto [there, fresh] = asked.try_emplace(*extent.name, listed);
    if (fresh && (missing < kMissingConfirmedMax || object.kind == catalog::Kind::kFull)) {
      const absl::StatusOr<uint64_t> found = store.Stat(extent.name, deadline());
      if (!found.ok() && !absl::IsNotFound(found.status())) return found.status();
      there->second = found.ok() ? std::optional(*found) : std::nullopt;
      missing += fits(there->second) ? 0 : 1;
    }
    if (fits(there->second)) continue;
    object.stores.erase(name);
    object.damaged.insert(name);
  }
  return absl::OkStatus();
}

}  // namespace ledger
