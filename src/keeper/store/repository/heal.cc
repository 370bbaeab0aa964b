#include "repository/heal.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <set>
#include <utility>

#include "base/mutex.h"
#include "base/sha256.h"
#include "base/status.h"
#include "catalog/rollup.h"
#include "ledger/removal.h"
#include "ledger/sidecars.h"
#include "stores/object_source.h"
#include "vault/stream.h"

namespace repository {
namespace {

stores::Deadline DeadlineFor(base::Clock& clock, const catalog::Object& object) {
  return stores::Deadline::ForBytes(clock, object.stored_bytes);
}

}  // namespace

std::vector<std::string> DamagedNames(base::Clock& clock, const ledger::Catalog& known,
                                      const std::vector<ledger::ReadableStore>& stores,
                                      const ledger::ReadableStore& store,
                                      const catalog::Object& object) {
  ledger::Catalog opened{.inventory = {.objects = {object}}, .trusted = known.trusted};
  const absl::Status status = ledger::OpenBlocks(
      stores, [&] { return DeadlineFor(clock, object); }, [](const auto&) { return true; },
      &opened);
  if (!status.ok() || !object.IsBlock()) return {object.name};
  std::vector<std::string> names;
  for (const catalog::Object& segment : opened.inventory.objects) {
    if (ledger::IsDamage(ledger::CheckCopy(clock, store, segment, true)))
      names.push_back(segment.name);
  }
  return names;
}

void RecheckDamage(base::Clock& clock, const std::vector<ledger::ReadableStore>& stores,
                   catalog::Inventory* inventory) {
  for (const ledger::ReadableStore& store : stores) {
    // Listed once: after a store was emptied there are too many to ask for each.
    std::optional<std::set<std::string>> listed;
    for (catalog::Object& object : inventory->objects) {
      if (object.pruned || !object.stores.empty() || object.damaged.empty()) continue;
      if (!listed.has_value()) {
        listed.emplace();
        // What cannot be listed stays as damaged as the logs say.
        ledger::ListAll(
            *store.store, inventory->cluster + "/",
            [&] { return stores::Deadline::ForBytes(clock, 0); },
            [&](const stores::ObjectInfo& info) { listed->insert(info.name); })
            .IgnoreError();
      }
      for (const catalog::Extent& extent : ledger::ExtentsOf(object, store.name)) {
        if (!listed->contains(extent.name)) continue;
        if (!ledger::CheckExtent(clock, store, object, extent, true).ok()) continue;
        object.stores.insert(store.name);
        object.damaged.erase(store.name);
        break;
      }
    }
  }
}

namespace {

// One store's copy of an object as the content for another. It is cheap only if read in order.
class CopyContent final : public stores::Content {
 public:
  CopyContent(stores::Store& store, catalog::Extent extent, uint64_t bytes,
              const base::Digest& sha256, const stores::Deadline& deadline)
      : store_(store),
        extent_(std::move(extent)),
        bytes_(bytes),
        sha256_(sha256),
        deadline_(deadline) {}
  uint64_t bytes() const override { return bytes_; }
  const base::Digest& sha256() const override { return sha256_; }
  absl::StatusOr<size_t> ReadAt(uint64_t offset, char* out, size_t n) const override {
    if (offset >= bytes_) return 0;
    const base::MutexLock lock(mutex_);
    if (!source_.has_value() || offset != next_offset_) {
      source_.emplace(store_, extent_.name, bytes_ - offset, deadline_,
                      stores::ReadAhead::kRequestBytesMax, extent_.offset + offset);
    }
    const absl::StatusOr<size_t> got = vault::ReadFully(*source_, out, n);
    // The store that reads this must not take the other one's error for its own.
    if (!got.ok()) return absl::DataLossError(got.status().message());
    next_offset_ = offset + *got;
    return got;
  }

 private:
  stores::Store& store_;
  const catalog::Extent extent_;
  const uint64_t bytes_;
  const base::Digest sha256_;
  const stores::Deadline deadline_;
  mutable base::Mutex mutex_;
  mutable std::optional<stores::ObjectSource> source_ ABSL_GUARDED_BY(mutex_);
  mutable uint64_t next_offset_ ABSL_GUARDED_BY(mutex_) = 0;
};

// Whether the store had a copy, which is damaged or missing.
bool WasIn(const catalog::Object& object, const ledger::ReadableStore& store) {
  return object.stores.contains(store.name) || object.damaged.contains(store.name);
}

class Healer {
 public:
  Healer(base::Files& files, base::Clock& clock, const catalog::Inventory& inventory,
         const std::vector<ledger::ReadableStore>& stores, bool check, std::string path)
      : files_(files),
        clock_(clock),
        inventory_(inventory),
        stores_(stores),
        check_(check),
        path_(std::move(path)) {
    for (const catalog::Object& object : inventory.objects) {
      if (object.kind == catalog::Kind::kRollUp) containers_[object.name] = &object;
      for (const std::string& store : object.damaged) {
        if (!object.pruned) doubtful_.emplace(object.In(store).name, store);
      }
    }
  }

  absl::StatusOr<HealResult> Run() {
    // A container that is whole stands for all that it holds, so the outermost come first.
    std::vector<const catalog::Object*> objects;
    for (const catalog::Object& object : inventory_.objects) {
      if (!object.pruned && !object.IsBlock()) objects.push_back(&object);
    }
    std::stable_sort(
        objects.begin(), objects.end(),
        [](const catalog::Object* a, const catalog::Object* b) { return a->level > b->level; });
    for (const catalog::Object* object : objects) RETURN_IF_ERROR(HealOne(*object));
    return std::move(result_);
  }

 private:
  // Whether a container in the store stands for the object; also one that was only just brought.
  bool IsHeld(const catalog::Object& object, const std::string& store) const {
    if (object.held.contains(store)) return true;
    for (std::string name = object.container; !name.empty();) {
      if (whole_.contains({name, store})) return true;
      const auto outer = containers_.find(name);
      name = outer == containers_.end() ? "" : *outer->second->container;
    }
    return false;
  }

  void NoteWhole(const catalog::Object& object, const ledger::ReadableStore& store) {
    if (object.kind == catalog::Kind::kRollUp) whole_.emplace(object.name, store.name);
  }

  absl::Status HealOne(const catalog::Object& object) {
    std::vector<const ledger::ReadableStore*> whole, lacking;
    for (const ledger::ReadableStore& store : stores_) {
      if (IsHeld(object, store.name)) continue;
      const bool doubtful = doubtful_.contains({object.name, store.name});
      const bool stated = object.stores.contains(store.name);
      const absl::Status copy =
          ledger::CheckCopy(clock_, store, object, check_ || doubtful || !stated);
      // A store that cannot be asked is neither.
      const bool lacks = ledger::IsDamage(copy);
      if (copy.ok()) whole.push_back(&store);
      if (copy.ok()) NoteWhole(object, store);
      // A run that was interrupted, or a person, put it there.
      if (copy.ok() && (doubtful || !stated)) State(object, store, doubtful, store.name);
      if (lacks) lacking.push_back(&store);
      if (!copy.ok() && !lacks) result_.failed.push_back({object.name, store.name, copy});
    }
    if (lacking.empty()) return absl::OkStatus();
    // Where one store has it in a container, it is brought to the others from there.
    for (const ledger::ReadableStore& store : stores_) {
      if (object.held.contains(store.name)) whole.push_back(&store);
    }
    std::erase_if(lacking, [&](const ledger::ReadableStore* store) {
      if (whole.empty() || !CopyDirectly(object, *whole.front(), *store)) return false;
      Conclude(object, *store, absl::OkStatus(), whole.front()->name);
      return true;
    });
    if (lacking.empty()) return absl::OkStatus();
    ASSIGN_OR_RETURN(const auto file,
                     files_.Open(path_, {.write = true, .create = true, .truncate = true}));
    std::string from;
    const absl::Status got = Get(object, whole, *file, &from);
    for (const ledger::ReadableStore* store : lacking)
      Conclude(object, *store, got.ok() ? Write(*store, object, *file) : got, from);
    return absl::OkStatus();
  }

  // Put refuses bytes with another digest, so a first copy between two directories needs no scratch
  // file. A bucket's Put reads its content more than once, and a damaged copy is deleted only when
  // an intact one is at hand. After a failure the caller goes through that file, which tries every
  // source and reports what is wrong.
  bool CopyDirectly(const catalog::Object& object, const ledger::ReadableStore& from,
                    const ledger::ReadableStore& to) {
    const absl::StatusOr<base::Digest> digest = ledger::StoredDigest(object);
    if (!digest.ok() || WasIn(object, to) || from.store->traits().remote ||
        to.store->traits().remote)
      return false;
    const stores::Deadline deadline = DeadlineFor(clock_, object);
    const CopyContent content(*from.store, object.In(from.name), object.stored_bytes, *digest,
                              deadline);
    return to.store->Put(object.name, content, deadline).ok();
  }

  absl::Status Get(const catalog::Object& object,
                   const std::vector<const ledger::ReadableStore*>& whole, base::File& file,
                   std::string* from) {
    absl::Status got = absl::DataLossError("no store has an intact copy");
    for (const ledger::ReadableStore* source : whole) {
      got = base::Annotate(Read(*source, object, file, 0), "the copy in store " + source->name);
      *from = source->name;
      if (got.ok()) return got;
    }
    // Its parts may be whole here and there where the container is not.
    if (object.kind != catalog::Kind::kRollUp) return got;
    *from = "its parts";
    uint64_t end = 0;
    for (const catalog::Object* part : catalog::PartsOf(inventory_, object)) {
      if (part->container_offset != end) break;
      end += part->stored_bytes;
      got = absl::DataLossError("no store has an intact copy");
      for (const ledger::ReadableStore& store : stores_) {
        if (!got.ok()) got = Read(store, *part, file, part->container_offset);
      }
      if (!got.ok()) return base::Annotate(got, "its part " + part->name);
    }
    return end == object.stored_bytes
               ? absl::OkStatus()
               : absl::DataLossError("no store has an intact copy of it, or of all its parts");
  }

  absl::Status Read(const ledger::ReadableStore& from, const catalog::Object& object,
                    base::File& file, uint64_t at) {
    return ledger::Download(from, object, file, at, [&] { return DeadlineFor(clock_, object); });
  }

  absl::Status Write(const ledger::ReadableStore& to, const catalog::Object& object,
                     const base::File& file) {
    ASSIGN_OR_RETURN(const base::Digest digest, ledger::StoredDigest(object));
    const stores::FileContent content(file, object.stored_bytes, digest);
    const stores::Deadline deadline = DeadlineFor(clock_, object);
    if (!WasIn(object, to)) return to.store->Put(object.name, content, deadline);
    return ledger::Remove(*to.store, object.name, ledger::evidence::Rewritten{content}, deadline);
  }

  // Reads back what was written, and records the result.
  void Conclude(const catalog::Object& object, const ledger::ReadableStore& store,
                const absl::Status& written, const std::string& from) {
    const absl::Status copy =
        written.ok() ? ledger::CheckCopy(clock_, store, object, true) : written;
    if (!copy.ok()) {
      result_.failed.push_back({object.name, store.name, copy});
      return;
    }
    const bool replaces = WasIn(object, store);
    NoteWhole(object, store);
    ++result_.copied;
    result_.healed += replaces;
    result_.bytes += object.stored_bytes;
    State(object, store, replaces, from);
  }

  // Of a copy that was read back.
  void State(const catalog::Object& object, const ledger::ReadableStore& store, bool healed,
             const std::string& from) {
    std::vector<ledger::Fact>& facts = result_.facts[object.timeline];
    if (healed) {
      facts.emplace_back(ledger::Healed{.name = object.name, .store = store.name, .from = from});
    } else {
      facts.emplace_back(ledger::Copied{.name = object.name, .store = store.name});
    }
    if (object.kind == catalog::Kind::kRollUp) {
      facts.emplace_back(ledger::Reread{.name = object.name, .store = store.name});
    }
  }

  base::Files& files_;
  base::Clock& clock_;
  const catalog::Inventory& inventory_;
  const std::vector<ledger::ReadableStore>& stores_;
  const bool check_;
  const std::string path_;                                    // holds one object at a time
  std::map<std::string, const catalog::Object*> containers_;  // by name
  std::set<std::pair<std::string, std::string>> whole_;     // (container, store), found or brought
  std::set<std::pair<std::string, std::string>> doubtful_;  // (object, store): damage is recorded
  HealResult result_;
};

}  // namespace

absl::StatusOr<HealResult> Heal(base::Files& files, base::Clock& clock,
                                const catalog::Inventory& inventory,
                                const std::vector<ledger::ReadableStore>& stores, bool check,
                                const std::string& scratch_dir) {
  RETURN_IF_ERROR(base::MakeDirectories(files, scratch_dir, 0700));
  ASSIGN_OR_RETURN(
      HealResult result,
      Healer(files, clock, inventory, stores, check, base::JoinPath(scratch_dir, "object")).Run());
  RETURN_IF_ERROR(base::RemoveTree(files, scratch_dir));
  return result;
}

}  // namespace repository
