#include "maintenance/verify.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <utility>

#include "base/check.h"
#include "base/status.h"
#include "events/segment.h"
#include "ledger/copies.h"
#include "ledger/names.h"
#include "ledger/sidecars.h"
#include "repository/heal.h"
#include "vault/stream.h"

namespace maintenance {
namespace {

constexpr uint64_t kInspectedAloneBytes = uint64_t{1} << 20;

absl::Status OpenDeep(base::Clock& clock, const ledger::ReadableStore& store,
                      const catalog::Object& object,
                      const std::vector<vault::Identity>& identities) {
  repository::Fetcher fetcher(clock, {store}, identities);
  fetcher.HashPlainSnapshots();
  if (object.kind == catalog::Kind::kSegment) {
    ASSIGN_OR_RETURN(const std::string bytes, fetcher.FetchBytes(object));
    if (!fetcher.bad_copies().empty()) return fetcher.bad_copies().front().why;
    return events::ReadSegment(bytes, [](const events::RevisionView&) { return absl::OkStatus(); })
        .status();
  }
  return fetcher.Fetch(object, []() -> absl::StatusOr<std::unique_ptr<vault::Sink>> {
    return std::make_unique<vault::NullSink>();
  });
}

// What was missing, or spoken of by no log, may have been moved, re-wrapped, pruned or stored
// meanwhile.
void LookAgain(base::Clock& clock, const std::vector<ledger::ReadableStore>& stores,
               const std::string& checkpoint, const VerifyOptions& options, VerifyResult* result) {
  const bool missing =
      std::any_of(result->bad.begin(), result->bad.end(),
                  [](const repository::BadCopy& bad) { return absl::IsNotFound(bad.why); });
  if (!missing && result->strangers.empty()) return;
  const auto now = options.reload();
  if (!now.ok()) return;  // what was found stays
  std::map<std::string, const catalog::Object*> by_name;
  for (const catalog::Object& object : now->inventory.objects) {
    by_name[object.name] = &object;
    for (const std::string& former : object.former_names) by_name[former] = &object;
  }
  std::erase_if(result->bad, [&](const repository::BadCopy& bad) {
    if (!absl::IsNotFound(bad.why)) return false;
    const std::optional<std::string> described = ledger::ObjectOfSidecar(bad.name);
    const auto object = by_name.find(described.value_or(bad.name));
    // A checkpoint forgets what was pruned, and has blocks for segments.
    if (object == by_name.end()) return now->checkpoint.name != checkpoint;
    if (object->second->pruned) return true;
    if (described.has_value()) {
      return object->second->name != *described ||
             !ledger::NeedsManifest(*object->second, bad.store);
    }
    const auto store = std::find_if(
        stores.begin(), stores.end(),
        [&](const ledger::ReadableStore& candidate) { return candidate.name == bad.store; });
    const bool moved = object->second->held.contains(bad.store) || object->second->name != bad.name;
    return store != stores.end() && moved &&
           ledger::CheckCopy(clock, *store, *object->second, true).ok();
  });
  std::erase_if(result->strangers, [&](const Stranger& stranger) {
    return by_name.contains(ledger::ObjectOfSidecar(stranger.name).value_or(stranger.name));
  });
}

// Of a container only the segments are damaged that do not read back: the others still restore.
void StateDamage(base::Clock& clock, const ledger::Catalog& known,
                 const std::vector<ledger::ReadableStore>& stores,
                 const ledger::ReadableStore& store, const catalog::Object& object,
                 const absl::Status& why, std::vector<ledger::Fact>* facts) {
  const auto state = [&](const catalog::Object& damaged) {
    for (std::string& name : repository::DamagedNames(clock, known, stores, store, damaged)) {
      facts->emplace_back(
          ledger::Damaged{std::move(name), store.name, std::string(base::Message(why))});
    }
  };
  if (!object.stores.contains(store.name)) return;  // it is stated already
  if (object.kind != catalog::Kind::kRollUp) return state(object);
  if (object.held.contains(store.name)) return;
  if (absl::IsNotFound(why) || !object.rolls.contains(store.name)) return state(object);
  for (const catalog::Object& part : known.inventory.objects) {
    const bool held = part.kind == catalog::Kind::kSegment && part.stores.contains(store.name) &&
                      part.In(store.name).name == object.name;
    if (held && ledger::IsDamage(ledger::CheckCopy(clock, store, part, true))) state(part);
  }
}

void StateAllDamage(base::Clock& clock, const ledger::Catalog& known,
                    const std::vector<ledger::ReadableStore>& stores, VerifyResult* result) {
  std::map<std::pair<std::string, std::string>, const absl::Status*> bad;
  for (const repository::BadCopy& copy : result->bad) {
    if (ledger::IsDamage(copy.why)) bad[{copy.name, copy.store}] = &copy.why;
  }
  if (bad.empty()) return;
  for (const ledger::ReadableStore& store : stores) {
    for (const catalog::Object& object : known.inventory.objects) {
      const auto why = bad.find({object.name, store.name});
      if (why == bad.end()) continue;
      // What a damaged container holds is stated with it.
      const std::string holder = object.In(store.name).name;
      if (holder != object.name && bad.contains({holder, store.name})) continue;
      StateDamage(clock, known, stores, store, object, *why->second,
                  &result->facts[object.timeline]);
    }
  }
  std::erase_if(result->facts, [](const auto& entry) { return entry.second.empty(); });
}

// One look at a stored object or sidecar.
struct Inspection {
  std::string name;
  std::function<absl::Status()> run;
  absl::Status status;
};

void Inspect(const ledger::ReadableStore& store, std::vector<Inspection>& inspections,
             VerifyResult* result, absl::FunctionRef<void()> after_each) {
  std::mutex mutex;
  const auto inspect = [&](size_t i) {
    inspections[i].status = inspections[i].run();
    const std::lock_guard lock(mutex);
    after_each();
    return absl::OkStatus();
  };
  CHECK(stores::ForEachInParallel(*store.store, inspections.size(), inspect).ok());
  for (const Inspection& one : inspections) {
    if (!one.status.ok()) result->bad.push_back({one.name, store.name, one.status});
  }
}

// Every manifest and index that a store should have is looked for, and `percent` of them are read.
// Objects whose copy is missing itself are passed over.
void CheckSidecars(base::Clock& clock, base::Random& random, const ledger::Catalog& known,
                   const ledger::ReadableStore& store, const std::set<std::string>& listed,
                   int percent, VerifyResult* result) {
  std::set<std::string> missing;
  for (const repository::BadCopy& bad : result->bad) {
    if (bad.store == store.name && absl::IsNotFound(bad.why)) missing.insert(bad.name);
  }
  std::set<std::string_view> indexed;
  for (const catalog::Object& object : known.inventory.objects) {
    if (object.kind == catalog::Kind::kSegment) indexed.insert(*object.container);
  }

  const auto soon = [&] { return stores::Deadline::ForBytes(clock, ledger::kBlockPlainBytesMax); };
  std::vector<Inspection> inspections;
  for (const catalog::Object& object : known.inventory.objects) {
    const std::string manifest = ledger::ManifestName(object.name);
    if (!ledger::NeedsManifest(object, store.name) || missing.contains(object.In(store.name).name))
      continue;
    if (!object.has_manifest && !listed.contains(manifest)) continue;  // of format 1
    const bool chosen = static_cast<int>(random.Below(100)) < percent;
    if (chosen || !listed.contains(manifest)) {
      inspections.push_back(
          {manifest, [&] {
             return ledger::ReadManifest(*store.store, object, known.trusted, soon()).status();
           }});
    }
    const std::string index = ledger::IndexName(object.name);
    if (indexed.contains(object.name) && (chosen || !listed.contains(index))) {
      inspections.push_back(
          {index, [&] {
             return ledger::ReadIndex(*store.store, object.name, known.trusted, soon()).status();
           }});
    }
  }
  Inspect(store, inspections, result, [] {});
}

// Why nothing can be restored from a store alone, damage aside; empty: something can.
std::string WhyEmpty(const ledger::Catalog& catalog, const std::string& store, uint64_t copies) {
  if (copies == 0) {
    return fmt::format(
        "store {} holds no backup of cluster {}: check its path and the cluster's name, or run {}",
        store, catalog.inventory.cluster,
        catalog.inventory.objects.empty() ? "`backup`" : "`copy`");
  }
  std::set<std::string> unlogged;
  for (const ledger::StoredLog& log : catalog.stored_logs) {
    if (!log.copies.contains(store)) unlogged.insert(log.place.Folder());
  }
  for (const catalog::Object& object : catalog.inventory.objects) {
    if (unlogged.empty()) break;
    if (object.pruned || !object.stores.contains(store)) continue;
    const std::optional<ledger::Place> place = ledger::Place::OfName(object.name);
    if (!place.has_value() || !unlogged.contains(place->Folder())) continue;
    return fmt::format("store {} has objects of {} but not its log: run `copy`", store,
                       place->Folder());
  }
  return "";
}

}  // namespace

VerifyResult Verify(base::Clock& clock, base::Random& random, const ledger::Catalog& catalog,
                    const std::vector<ledger::ReadableStore>& stores,
                    const std::vector<vault::Identity>& identities, const VerifyOptions& options,
                    const std::function<void(uint64_t done, uint64_t total)>& progress) {
  VerifyResult result;
  const std::deque<catalog::Object>& objects = catalog.inventory.objects;
  const catalog::Object* newest_full = nullptr;
  std::set<std::string> stated;  // what is there by right, or waits to be deleted
  for (const catalog::Object& object : objects) {
    stated.insert(object.name);
    stated.insert(object.former_names.begin(), object.former_names.end());
    if (object.kind != catalog::Kind::kFull || object.pruned) continue;
    // Timelines come in their order; the writers of one do not.
    if (newest_full == nullptr || newest_full->timeline != object.timeline ||
        std::pair(newest_full->last_revision, newest_full->last_seen.to) <=
            std::pair(object.last_revision, object.last_seen.to)) {
      newest_full = &object;
    }
  }
  const uint64_t total = objects.size() * stores.size();
  uint64_t done = 0;
  for (const ledger::ReadableStore& store : stores) {
    std::set<std::string> doubtful;  // objects of the store in which damage is recorded
    for (const catalog::Object& object : objects) {
      if (!object.pruned && object.damaged.contains(store.name)) {
        doubtful.insert(object.In(store.name).name);
      }
    }

    std::vector<Inspection> inspections;
    std::mutex mutex;  // of `result`
    std::mutex large;  // parallel downloads would share the link, and miss their deadlines
    for (const catalog::Object& object : objects) {
      const bool again = doubtful.contains(object.name);
      if (object.pruned || !(again || object.stores.contains(store.name))) continue;
      // What lies in a container is looked at with it; opening it is another matter.
      if (object.held.contains(store.name) && !options.deep) continue;
      const bool chosen =
          again || &object == newest_full || static_cast<int>(random.Below(100)) < options.percent;
      const auto inspect = [&, again, chosen] {
        absl::Status status = ledger::CheckCopy(clock, store, object, false);
        if (!status.ok() || !chosen) return status;
        std::unique_lock alone(large, std::defer_lock);
        if (object.stored_bytes > kInspectedAloneBytes) alone.lock();
        // Reports of drills are stored as they are, and containers of what is opened for itself.
        const bool open = options.deep && object.kind != catalog::Kind::kDrill &&
                          object.kind != catalog::Kind::kRollUp;
        status = open ? OpenDeep(clock, store, object, identities)
                      : ledger::CheckCopy(clock, store, object, true);
        const std::lock_guard lock(mutex);
        ++result.read_back;
        result.bytes_read += object.stored_bytes;
        if (status.ok() && again) {
          result.facts[object.timeline].emplace_back(
              ledger::Healed{.name = object.name, .store = store.name, .from = store.name});
        }
        return status;
      };
      inspections.push_back({object.name, inspect});
    }
    result.objects += inspections.size();
    done += objects.size() - inspections.size();
    Inspect(store, inspections, &result, [&] {
      if (progress) progress(++done, total);
    });
    std::string empty = WhyEmpty(catalog, store.name, inspections.size());
    if (!empty.empty()) result.empty.push_back(std::move(empty));

    std::set<std::string> sidecars;
    const absl::Status listed = ledger::ListAll(
        *store.store, catalog.inventory.cluster + "/",
        [&] { return stores::Deadline::ForBytes(clock, 0); },
        [&](const stores::ObjectInfo& object) {
          const std::optional<std::string> described = ledger::ObjectOfSidecar(object.name);
          if (described.has_value()) sidecars.insert(object.name);
          if (!ledger::IsLedgerName(catalog.inventory.cluster, object.name) &&
              !stated.contains(described.value_or(object.name))) {
            result.strangers.push_back({object.name, store.name});
          }
        });
    if (!listed.ok()) result.bad.push_back({catalog.inventory.cluster + "/", store.name, listed});
    if (listed.ok())
      CheckSidecars(clock, random, catalog, store, sidecars, options.percent, &result);
  }
  if (options.reload) LookAgain(clock, stores, catalog.checkpoint.name, options, &result);
  StateAllDamage(clock, catalog, stores, &result);
  return result;
}

}  // namespace maintenance
