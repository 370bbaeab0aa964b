#include "maintenance/prune.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <tuple>

#include "base/status.h"
#include "catalog/breaks.h"
#include "catalog/damage.h"
#include "catalog/expected_copies.h"
#include "catalog/pins.h"
#include "catalog/replacements.h"
#include "catalog/rollup.h"
#include "ledger/copies.h"
#include "ledger/names.h"
#include "ledger/removal.h"
#include "repository/setup_records.h"
#include "repository/writer.h"

namespace maintenance {
namespace {

constexpr base::Duration kPruneTimeout = std::chrono::minutes(1);
// An upload needs so much beside its object, for the manifest and the log.
constexpr uint64_t kLogRoomBytes = uint64_t{1} << 20;

using Objects = std::vector<const catalog::Object*>;

// What a store still has of objects that are gone, and whose it is. Manifests come first.
struct Leftovers {
  ledger::ReadableStore in;
  std::vector<std::pair<std::string, const catalog::Object*>> names;
};

std::string ObjectOf(const std::string& name) {
  return ledger::ObjectOfSidecar(name).value_or(name);
}

// Names below which nothing may lie any more, and whose they were.
std::map<std::string, const catalog::Object*> Gone(const catalog::Inventory& inventory) {
  std::map<std::string, const catalog::Object*> gone;
  for (const catalog::Object& object : inventory.objects) {
    if (object.pruned) gone[object.name] = &object;
    for (const std::string& name : object.former_names) gone[name] = &object;
  }
  for (const catalog::Object& object : inventory.objects) {
    if (!object.pruned) gone.erase(object.name);
  }
  return gone;
}

// With the object that each belongs to. Sidecars go first.
using Names = std::vector<std::pair<std::string, const catalog::Object*>>;
Names NamesOf(const catalog::Deletion& deletion) {
  const std::set<std::string> stored(deletion.names.begin(), deletion.names.end());
  Names names, data;
  for (const catalog::Object* object : deletion.objects) {
    const bool lies_apart = stored.contains(object->name);
    if (lies_apart) data.emplace_back(object->name, object);
    if (!lies_apart && object->kind != catalog::Kind::kRollUp) continue;
    for (std::string& name : ledger::SidecarsOf(*object))
      names.emplace_back(std::move(name), object);
  }
  names.insert(names.end(), data.begin(), data.end());
  return names;
}

// Reads back what replaces objects, each copy once.
class ReplacementReader {
 public:
  ReplacementReader(base::Clock& clock, const std::vector<repository::OpenedStore>& stores,
                    const ledger::Catalog& known, const catalog::RetentionPlan& plan)
      : clock_(clock),
        stores_(stores),
        inventory_(known.inventory),
        replacements_(inventory_, plan),
        containers_(inventory_),
        suspects_(inventory_),
        expected_(inventory_, known.own_writer, clock.Wall()) {}

  // What replaces `object` in the store, once it was read back there: its new name unless it
  // `goes`. None: the store is not expected to have a replacement yet.
  absl::StatusOr<std::optional<Objects>> Replacing(const catalog::Object& object, bool goes,
                                                   const std::string& name) {
    if (object.kind == catalog::Kind::kDrill && goes) return Objects();
    Objects needed = goes ? replacements_.Of(object) : Objects{&object};
    if (needed.empty()) {
      return base::MakeStatus(absl::StatusCode::kDataLoss, "nothing intact replaces {}",
                              object.name);
    }
    const auto store = std::ranges::find(stores_, name, &repository::OpenedStore::name);
    if (store == stores_.end()) return needed;  // of another keeper, and not deleted from
    if (const catalog::Object* newest = goes ? StandIn(*store, object, needed) : nullptr) {
      if (newest == &object) return std::nullopt;
      needed = {newest};
    }
    const auto about = [&](const catalog::Object& one, const absl::Status& status) {
      return base::Annotate(
          status, fmt::format("{} in store {}, which replaces {}", one.name, name, object.name));
    };
    for (const catalog::Object* one : needed)
      RETURN_IF_ERROR(about(*one, ReadBack({store->name, store->store}, *one)));
    for (const catalog::Object* one :
         AwaitedIn(*store, goes ? replacements_.MovedOutOf(object) : needed))
      RETURN_IF_ERROR(about(*one, CheckRewrapped(*store, *one)));
    return needed;
  }

  // The stores that have an object although the logs call it damaged there or do not state it, as
  // after a disk was not mounted for a while.
  std::set<std::string> UnstatedHolders(const catalog::Object& object) const {
    std::set<std::string> holders;
    if (object.stores.empty()) return holders;  // RecheckDamage has read every copy
    for (const repository::OpenedStore& store : stores_) {
      if (store.store == nullptr || object.stores.contains(store.name)) continue;
      const absl::Status copy = ledger::CheckCopy(clock_, {store.name, store.store}, object, false);
      if (!ledger::IsDamage(copy)) holders.insert(store.name);
    }
    return holders;
  }

  const std::map<catalog::Timeline, std::vector<ledger::Fact>>& damage() const { return damage_; }
  void ClearDamage() { damage_.clear(); }

  uint64_t RoomIn(stores::Store& store) const {
    const auto described = store.Describe(stores::Deadline::In(clock_, kPruneTimeout));
    if (absl::IsResourceExhausted(described.status())) return 0;
    return described.ok() ? described->free_bytes.value_or(UINT64_MAX) : UINT64_MAX;
  }

 private:
  bool HasRoomFor(const repository::OpenedStore& store, uint64_t bytes) {
    const auto [room, first] = room_.try_emplace(store.name);
    if (first) room->second = RoomIn(*store.store);
    return room->second >= bytes + kLogRoomBytes;
  }

  // Those of the rewrapped objects that belong in the store. None if it has to delete before it can
  // take them or their manifests.
  Objects AwaitedIn(const repository::OpenedStore& store, const Objects& rewrapped) {
    Objects awaited;
    uint64_t missing_bytes = 0;
    for (const catalog::Object* one : rewrapped) {
      const bool there = one->stores.contains(store.name);
      if (!there && !expected_.In(store.name, *one)) continue;
      awaited.push_back(one);
      if (!there) missing_bytes += one->stored_bytes;
    }
    return awaited.empty() || HasRoomFor(store, missing_bytes) ? awaited : Objects();
  }

  // It needs its manifest too: after an interrupted rewrap, the store's logs may lack the record.
  absl::Status CheckRewrapped(const repository::OpenedStore& store, const catalog::Object& object) {
    RETURN_IF_ERROR(ReadBack({store.name, store.store}, object));
    const catalog::Object* const container = containers_.Find(object.In(store.name).name);
    const catalog::Object& stored = container != nullptr ? *container : object;
    const auto [found, first] = manifests_.try_emplace({&stored, store.name});
    if (first && stored.has_manifest) {
      const auto deadline = stores::Deadline::In(clock_, kPruneTimeout);
      found->second = store.store->Stat(ledger::ManifestName(stored.name), deadline).status();
    }
    return found->second;
  }

  // A full store gets what replaces an object only after something was deleted, and this host's
  // disk never gets it from another keeper. There the store's own newest snapshot replaces the
  // older objects. Null: that does not apply. `object` itself: this host's disk has no newer one.
  const catalog::Object* StandIn(const repository::OpenedStore& store,
                                 const catalog::Object& object,
                                 const std::vector<const catalog::Object*>& needed) {
    uint64_t waiting_bytes = 0;
    bool expected = true;
    for (const catalog::Object* one : needed) {
      if (one->stores.contains(store.name) || one->damaged.contains(store.name)) continue;
      waiting_bytes += one->stored_bytes;
      expected = expected && expected_.In(store.name, *one);
    }
    if (waiting_bytes == 0 || object.kind == catalog::Kind::kBundle) return nullptr;
    if (expected && HasRoomFor(store, waiting_bytes)) return nullptr;

    const auto order = [&](const catalog::Object& o) {
      return std::tuple(std::ranges::find(inventory_.timelines, o.timeline), o.last_revision,
                        o.last_seen.to);
    };
    const catalog::Object* newest = &object;
    for (const catalog::Object& one : inventory_.objects) {
      if (one.kind != catalog::Kind::kFull || one.pruned || !one.stores.contains(store.name))
        continue;
      // Suspect snapshots fill a disk while their alarm stops retention, and then have to make
      // room.
      const bool serves = !suspects_.MayBeWrong(one) || suspects_.Has(object);
      if (serves && order(*newest) < order(one)) newest = &one;
    }
    return newest == &object && expected ? nullptr : newest;
  }

  absl::Status ReadBack(const ledger::ReadableStore& store, const catalog::Object& object) {
    if (const auto read = read_.find({&object, store.name}); read != read_.end()) {
      return read->second;
    }
    // One request for a whole roll-up, not one for each of its segments.
    const catalog::Object* const container = containers_.Find(object.In(store.name).name);
    const bool held = container != nullptr && container != &object;
    if (held && ReadBack(store, *container).ok()) return absl::OkStatus();

    absl::Status read = ledger::CheckCopy(clock_, store, object, true);
    if (ledger::IsDamage(read) && object.stores.contains(store.name) &&
        object.kind != catalog::Kind::kRollUp) {
      damage_[object.timeline].emplace_back(
          ledger::Damaged{object.name, store.name, std::string(base::Message(read))});
    }
    read_[{&object, store.name}] = read;
    return read;
  }

  base::Clock& clock_;
  const std::vector<repository::OpenedStore>& stores_;
  const catalog::Inventory& inventory_;
  const catalog::Replacements replacements_;
  const catalog::Containers containers_;
  const catalog::Suspects suspects_;
  const catalog::ExpectedCopies expected_;
  std::map<std::pair<const catalog::Object*, std::string>, absl::Status> read_, manifests_;
  std::map<std::string, uint64_t> room_;  // free bytes, by store
  std::map<catalog::Timeline, std::vector<ledger::Fact>> damage_;
};

// Why nothing may go; empty: the newest snapshot has an intact copy, or there is none.
std::string NewestSnapshotIsLost(const ledger::Catalog& known) {
  const catalog::Inventory& inventory = known.inventory;
  if (inventory.timelines.empty()) return "";
  const catalog::Object* newest =
      catalog::NewestSnapshot(inventory, inventory.timelines.back(), known.undelivered);
  if (newest == nullptr || catalog::Usable(*newest)) return "";
  return fmt::format("the newest snapshot, {}, is damaged or missing: take a new backup",
                     newest->name);
}

// Takes out of the plan what the policy would keep if all were intact: a damaged object may be
// repaired, or lie in a store that this keeper does not have, and then needs its segments too.
void KeepWhatMayComeBack(catalog::Time now, const catalog::Inventory& inventory,
                         const catalog::RetentionPolicy& policy, catalog::RetentionPlan* plan) {
  const auto lost = [](const catalog::Object& o) { return !o.pruned && !catalog::Usable(o); };
  if (plan->deletions.empty() || std::ranges::none_of(inventory.objects, lost)) return;

  const catalog::Inventory intact = catalog::WithoutDamage(inventory);
  std::set<std::string> would_go;
  for (const catalog::Deletion& deletion : catalog::Retain(now, intact, policy).deletions) {
    would_go.insert(deletion.name);
  }
  std::erase_if(plan->deletions, [&](const catalog::Deletion& deletion) {
    if (would_go.contains(deletion.name)) return false;
    for (const catalog::Object* object : deletion.objects) {
      plan->keeps.push_back({.object = object,
                             .why = lost(*object) ? "damaged, and needed if it is repaired"
                                                  : "needed if a damaged object is repaired"});
    }
    return true;
  });
}

// Any other failure of a store may concern one object, such as a locked one.
bool IsAway(const absl::Status& why) {
  return absl::IsUnavailable(why) || absl::IsDeadlineExceeded(why) || absl::IsCancelled(why);
}

class Pruner {
 public:
  Pruner(const repository::Repository& repository, const Noting& note, ReplacementReader& reader)
      : repository_(repository),
        env_(repository.env()),
        inventory_(repository.inventory()),
        note_(note),
        reader_(reader) {}

  void Open(const std::string& store) {
    auto opened = repository_.ForDeleting(store);
    const absl::Status status =
        opened.ok() ? stores::ProbeDelete(**opened, inventory_.cluster + "/", Soon())
                    : opened.status();
    if (status.ok()) {
      stores_.push_back({store, *std::move(opened)});
    } else {
      result_.refused.emplace_back(store, status);
    }
  }

  absl::Status Run(const catalog::RetentionPlan& wanted) {
    if (stores_.empty()) {
      if (result_.refused.empty()) return absl::OkStatus();
      const auto& [store, why] = result_.refused.front();
      return base::Annotate(why, "nothing may be deleted from store " + store);
    }
    const catalog::RetentionPlan plan = WithEvidence(wanted);
    absl::Status noted = NoteDeletions(plan.deletions);
    const bool full = absl::IsResourceExhausted(noted);
    if (!full) RETURN_IF_ERROR(noted);

    const std::vector<Leftovers> leftovers = FindLeftovers();
    const auto any = [](const Leftovers& left) { return !left.names.empty(); };
    if (plan.deletions.empty() && std::ranges::none_of(leftovers, any)) return noted;
    ASSIGN_OR_RETURN(const std::set<std::string> pinned, NeededByPins(plan));

    for (const Leftovers& left : leftovers) Sweep(left, pinned);
    std::vector<catalog::Deletion> unrecorded;
    for (const catalog::Deletion& deletion : plan.deletions) {
      if (full && stores_.empty()) break;
      const auto needed = [&](const catalog::Object* one) { return pinned.contains(one->name); };
      if (std::ranges::any_of(deletion.objects, needed)) continue;
      if (full) unrecorded.push_back(deletion);
      if (!DeleteEverywhere(deletion)) {
        ++result_.left_in_stores;
        continue;
      }
      result_.deleted.insert(deletion.name);
      ++result_.objects;
      result_.bytes += deletion.stored_bytes;
    }
    return NoteDeletions(unrecorded);
  }

  PruneResult Take() { return std::move(result_); }

 private:
  stores::Deadline Soon() const { return stores::Deadline::In(env_.clock, kPruneTimeout); }

  // With the damage that was found since the last call.
  absl::Status NoteDeletions(const std::vector<catalog::Deletion>& deletions) {
    std::map<catalog::Timeline, std::vector<ledger::Fact>> facts = reader_.damage();
    for (const catalog::Deletion& deletion : deletions) {
      const catalog::Object& outermost = *deletion.objects.front();
      for (const catalog::Object* object : deletion.objects) {
        // What a roll-up holds goes with it. But the manifest that is deleted may be all that
        // says what it holds, so segments that are listed one by one get records of their own.
        const bool held = object->kind != catalog::Kind::kRollUp && !object->container.empty();
        if (held && (object->IsBlock() || !outermost.has_manifest)) continue;
        facts[outermost.timeline].emplace_back(ledger::Pruned{object->name, deletion.why});
      }
    }
    for (const auto& [timeline, of_timeline] : facts) RETURN_IF_ERROR(note_(timeline, of_timeline));
    reader_.ClearDamage();
    return absl::OkStatus();
  }

  // What stays, of the plan and the leftovers, for the pins that the stores show now. `keep` writes
  // its pin and then looks for records of pruning, so one of the two sees the other.
  absl::StatusOr<std::set<std::string>> NeededByPins(const catalog::RetentionPlan& plan) const {
    ASSIGN_OR_RETURN(ledger::Catalog now, repository_.Load());
    if (!now.unreadable.empty()) {
      return base::Annotate(now.unreadable[0].second, "store " + now.unreadable[0].first);
    }
    // A full store does not show these records yet.
    std::set<std::string> going;
    for (const catalog::Deletion& deletion : plan.deletions) {
      for (const catalog::Object* object : deletion.objects) going.insert(object->name);
    }
    for (catalog::Object& object : now.inventory.objects) {
      object.pruned = object.pruned || going.contains(object.name);
    }
    now.revived.merge(catalog::RevivePinned(&now.inventory, [&](const catalog::Object& object) {
      return going.contains(object.name);
    }));
    return std::move(now.revived);
  }

  // Nothing where the object has to stay.
  std::optional<Objects> Allowed(const catalog::Object& object, bool goes,
                                 const std::string& store) {
    auto replacing = reader_.Replacing(object, goes, store);
    if (replacing.ok()) return *std::move(replacing);
    if (result_.withheld.empty()) {
      result_.withheld = fmt::format("not everything was deleted: {}; run `copy`, or a new backup",
                                     base::Message(replacing.status()));
    }
    return std::nullopt;
  }

  // The deletions for which there is evidence.
  catalog::RetentionPlan WithEvidence(const catalog::RetentionPlan& wanted) {
    catalog::RetentionPlan plan;
    for (const catalog::Deletion& deletion : wanted.deletions) {
      std::set<std::string> stores = reader_.UnstatedHolders(*deletion.objects.front());
      for (const catalog::Object* object : deletion.objects) {
        stores.insert(object->stores.begin(), object->stores.end());
      }
      const auto allowed = [&](const std::string& store) {
        const std::optional<Objects> read = Allowed(*deletion.objects.front(), true, store);
        if (read.has_value()) read_back_[deletion.name] = *read;
        return read.has_value();
      };
      if (std::all_of(stores.begin(), stores.end(), allowed)) plan.deletions.push_back(deletion);
    }
    if (plan.deletions.size() == wanted.deletions.size()) return plan;

    // A snapshot that stays may need one of the bundles, or the snapshot that shows it to be
    // suspect.
    std::set<const catalog::Object*> going;
    for (const catalog::Deletion& deletion : plan.deletions)
      going.insert(deletion.objects.begin(), deletion.objects.end());
    const auto stays = [&](const catalog::Object& object) { return !going.contains(&object); };
    for (const catalog::Timeline& timeline : catalog::TimelinesOf(inventory_)) {
      for (const auto* evidence : catalog::EvidenceAgainst(inventory_, timeline, stays))
        going.erase(evidence);
    }
    std::erase_if(plan.deletions, [&](const catalog::Deletion& deletion) {
      const catalog::Object& object = *deletion.objects.front();
      return object.kind == catalog::Kind::kBundle || stays(object);
    });
    return plan;
  }

  // A store that is away is left alone for the rest of this run.
  void Refused(const std::string& store, const absl::Status& why) {
    const auto is_of_store = [&](const auto& refusal) { return refusal.first == store; };
    if (std::ranges::none_of(result_.refused, is_of_store))
      result_.refused.emplace_back(store, why);
    if (!IsAway(why)) return;
    std::erase_if(stores_, [&](const ledger::ReadableStore& s) { return s.name == store; });
  }

  // Returns whether some store has deleted all of it.
  bool DeleteEverywhere(const catalog::Deletion& deletion) {
    std::vector<ledger::ReadableStore> deleting = stores_;
    for (const auto& named : NamesOf(deletion)) {
      const ledger::evidence::Expired evidence{*named.second, read_back_[deletion.name]};
      std::erase_if(deleting, [&](const ledger::ReadableStore& store) {
        const absl::Status deleted = ledger::Remove(*store.store, named.first, evidence, Soon());
        if (!deleted.ok()) Refused(store.name, deleted);
        return !deleted.ok();
      });
    }
    return !deleting.empty();
  }

  // What an interrupted run, a store that was away, or a copy that came late left behind.
  std::vector<Leftovers> FindLeftovers() {
    const std::map<std::string, const catalog::Object*> gone = Gone(inventory_);
    std::vector<Leftovers> all;
    if (gone.empty()) return all;
    for (const ledger::ReadableStore& store : std::vector(stores_)) {
      Leftovers left{store};
      const absl::Status listed = ledger::ListAll(
          *store.store, inventory_.cluster + "/", [this] { return Soon(); },
          [&](const stores::ObjectInfo& object) {
            const auto of = gone.find(ObjectOf(object.name));
            if (of != gone.end()) left.names.emplace_back(object.name, of->second);
          });
      std::stable_partition(left.names.begin(), left.names.end(),
                            [](const auto& one) { return ObjectOf(one.first) != one.first; });
      listed.ok() ? all.push_back(std::move(left)) : Refused(store.name, listed);
    }
    return all;
  }

  void Sweep(const Leftovers& left, std::set<std::string> staying) {
    for (const auto& [name, object] : left.names) {
      if (staying.contains(object->name)) continue;
      const std::optional<Objects> read = Allowed(*object, object->pruned, left.in.name);
      if (!read.has_value()) continue;
      const absl::Status deleted = ledger::Remove(
          *left.in.store, name,
          object->pruned ? ledger::Evidence(ledger::evidence::Expired{*object, *read})
                         : ledger::evidence::Moved{*object, object->name},
          Soon());
      if (deleted.ok()) {
        result_.leftovers += ObjectOf(name) == name;
        continue;
      }
      Refused(left.in.name, deleted);
      if (IsAway(deleted)) return;
      staying.insert(object->name);  // no manifest may outlast its object
    }
  }

  const repository::Repository& repository_;
  const repository::Environment env_;
  const catalog::Inventory& inventory_;
  const Noting& note_;
  ReplacementReader& reader_;
  std::vector<ledger::ReadableStore> stores_;
  std::map<std::string, Objects> read_back_;  // by deletion
  PruneResult result_;
};

catalog::RetentionPlan PlanByReadableStores(catalog::Time now, const StoreClocks& clocks,
                                            const ClockState& clock,
                                            const config::Retention& retention,
                                            const ledger::Catalog& known, bool clock_is_right) {
  if (!known.findings.empty())
    return {.stopped = "a log is damaged: " + known.findings[0].Text() + "; see `verify`"};
  if (std::string objection = ClockObjection(clocks); !objection.empty()) {
    return {.stopped = std::move(objection)};
  }
  const std::optional<catalog::Time> trusted = clock_is_right ? now : TrustedTime(clock, now);
  if (!trusted.has_value()) return {.stopped = ClockText(clock, retention)};
  if (std::string lost = NewestSnapshotIsLost(known); !lost.empty()) {
    return {.stopped = std::move(lost)};
  }
  const catalog::RetentionPolicy policy{.window = retention.window,
                                        .hourly = retention.hourly,
                                        .daily = retention.daily,
                                        .weekly = retention.weekly,
                                        .monthly = retention.monthly,
                                        .keep_proven = retention.keep_proven,
                                        .clock_is_right = clock_is_right || clocks.Agree()};
  catalog::RetentionPlan plan = catalog::Retain(*trusted, known.inventory, policy);
  KeepWhatMayComeBack(*trusted, known.inventory, policy, &plan);
  return plan;
}

// Room for what is written until the run after the next, if the archive is as large as the
// snapshots.
uint64_t RoomNeeded(const config::Cluster& cluster, const catalog::Inventory& inventory) {
  const catalog::Object* newest =
      inventory.timelines.empty() ? nullptr
                                  : catalog::NewestSnapshot(inventory, inventory.timelines.back());
  const auto snapshots =
      static_cast<uint64_t>(2 + 4 * cluster.retention.every / cluster.policy.full_every);
  return kLogRoomBytes + (newest == nullptr ? 0 : snapshots * newest->stored_bytes);
}

absl::Status FreeStore(const repository::Repository& repository, const std::string& store,
                       const catalog::RetentionPlan& plan, ReplacementReader& reader,
                       FreedRoom* freed) {
  ASSIGN_OR_RETURN(const auto deleting, repository.ForDeleting(store));
  for (const catalog::Deletion& deletion : plan.deletions) {
    const catalog::Object& outermost = *deletion.objects.front();
    // Bundles are small, and a snapshot in the absent store may need one.
    if (!outermost.stores.contains(store) || outermost.kind == catalog::Kind::kBundle) continue;
    ASSIGN_OR_RETURN(const std::optional<Objects> read_back,
                     reader.Replacing(outermost, true, store));
    if (!read_back.has_value()) continue;
    for (const auto& [name, object] : NamesOf(deletion)) {
      RETURN_IF_ERROR(ledger::Remove(*deleting, name,
                                     ledger::evidence::Expired{*object, *read_back},
                                     repository.Deadlines()()));
    }
    ++freed->objects;
    freed->bytes += deletion.stored_bytes;
    if (outermost.stores.size() == 1) freed->last_copies.push_back(deletion.name);
    // It may still wait for the absent store, and the next start would upload it here again.
    const absl::Status unspooled = repository.env().files.Remove(
        repository::SpooledPath(repository.config(), repository.cluster(), outermost));
    if (!absl::IsNotFound(unspooled)) RETURN_IF_ERROR(unspooled);
  }
  return absl::OkStatus();
}

}  // namespace

catalog::RetentionPlan PlanPruning(catalog::Time now, const StoreClocks& clocks,
                                   const ClockState& clock, const config::Retention& retention,
                                   const std::vector<repository::OpenedStore>& stores,
                                   const ledger::Catalog& known, bool clock_is_right) {
  for (const repository::OpenedStore& store : stores) {
    if (store.store != nullptr) continue;
    return {.stopped = "store " + store.name +
                       " is unreachable: " + std::string(base::Message(store.status))};
  }
  for (const auto& [store, why] : known.unreadable) {
    return {.stopped = "store " + store + " cannot be read: " + std::string(base::Message(why))};
  }
  return PlanByReadableStores(now, clocks, clock, retention, known, clock_is_right);
}

absl::StatusOr<PruneResult> Prune(const repository::Repository& repository,
                                  const catalog::RetentionPlan& plan, const Noting& note) {
  ReplacementReader reader(repository.env().clock, repository.stores(), repository.catalog(), plan);
  Pruner pruner(repository, note, reader);
  for (const repository::OpenedStore& store : repository.stores()) pruner.Open(store.name);
  RETURN_IF_ERROR(pruner.Run(plan));
  return pruner.Take();
}

FreedRoom FreeRoom(const repository::Repository& repository, catalog::Time now,
                   const StoreClocks& clocks, const ClockState& clock, bool clock_is_right) {
  const ledger::Catalog& known = repository.catalog();
  const absl::StatusOr<config::Retention> retention = repository::RetentionInForce(repository);
  if (!retention.ok()) return {.failure = retention.status()};
  const catalog::RetentionPlan plan =
      PlanByReadableStores(now, clocks, clock, *retention, known, clock_is_right);
  FreedRoom freed;
  if (plan.deletions.empty()) return freed;
  ReplacementReader reader(repository.env().clock, repository.stores(), known, plan);
  for (const ledger::ReadableStore& store : repository.readable()) {
    if (store.store->traits().remote ||
        reader.RoomIn(*store.store) >= RoomNeeded(repository.cluster(), known.inventory))
      continue;
    freed.failure.Update(FreeStore(repository, store.name, plan, reader, &freed));
    // Of two folders, the second may hold the last copies now. It is looked at by the next run.
    if (freed.objects > 0) break;
  }
  return freed;
}

}  // namespace maintenance
