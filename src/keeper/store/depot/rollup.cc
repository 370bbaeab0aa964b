#include "depot/rollup.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>
#include <sstream>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <variant>

#include "base/log.h"
#include "base/sha256.h"
#include "base/status.h"
#include "ledger/copies.h"
#include "ledger/names.h"
#include "ledger/removal.h"
#include "ledger/sidecars.h"

namespace depot {
namespace {

// The bytes of a container, as a file that is open.
struct Assembled {
  std::unique_ptr<base::File> file;
  std::vector<const catalog::Object*> parts;  // that are in it
  uint64_t bytes = 0;
  base::Digest sha256{};
};

constexpr int kNamesMax = 100;  // that are tried for one container

std::vector<ledger::ReadableStore> ReadableOf(const std::vector<RollUpStore>& stores) {
  std::vector<ledger::ReadableStore> readable;
  readable.reserve(stores.size());
  for (const RollUpStore& store : stores) readable.push_back({store.name, store.store});
  return readable;
}

class Worker {
 public:
  // The objects of `of` into containers of the writer `by`.
  Worker(base::Files& files, base::Clock& clock, const ledger::Catalog& known,
         const std::vector<RollUpStore>& stores, const ledger::Place& of, const std::string& by,
         const vault::SigningKey& key, const Noting& note, const RollUpOptions& options)
      : files_(files),
        clock_(clock),
        known_(known),
        inventory_(known.inventory),
        stores_(stores),
        readable_(ReadableOf(stores)),
        of_(of),
        by_(by),
        key_(key),
        note_(note),
        options_(options),
        folder_(of.Folder() + "/archive/"),
        sidecars_(known, readable_, key, [this] { return Soon(ledger::kBlockPlainBytesMax); }) {
    for (const catalog::Object& object : inventory_.objects) {
      if (object.kind == catalog::Kind::kRollUp || IsOf(object)) by_name_[object.name] = &object;
    }
  }

  absl::Status Run() {
    const std::map<std::string, std::set<std::string>>& behind = known_.behind;
    for (const RollUpStore& store : stores_) {
      RETURN_IF_ERROR(In(store, stores::ProbeDelete(*store.pruning, folder_, Soon())));
    }
    RETURN_IF_ERROR(LoadPending());
    RETURN_IF_ERROR(RemovePending());
    RETURN_IF_ERROR(NoteUnlogged());
    bool whole_everywhere = true;
    for (const RollUpStore& store : stores_) {
      const auto at = behind.find(store.name);
      const bool whole =
          of_.writer == by_ || at == behind.end() || !at->second.contains(of_.Folder());
      whole_everywhere = whole_everywhere && whole;
      if (whole) RETURN_IF_ERROR(In(store, CleanUp(store)));
    }
    for (const catalog::Object& object : inventory_.objects) {
      const bool outermost = object.container.empty() && !object.pruned;
      const bool here =
          object.timeline == of_.timeline && (object.writer == of_.writer || object.writer == by_);
      if (!here || object.kind != catalog::Kind::kRollUp || !outermost) continue;
      // Nothing is said of what a store's own logs do not state.
      if (object.writer != by_ && !whole_everywhere) continue;
      ASSIGN_OR_RETURN(const bool stop, Paced([&] { return GoOn(object); }));
      if (stop) return absl::OkStatus();
    }
    for (const catalog::RollUp& due :
         catalog::DueRollUps(clock_.Wall(), inventory_, of_.writer, by_, options_.policy)) {
      if (due.parts.front()->timeline != of_.timeline) continue;
      ASSIGN_OR_RETURN(const bool stop, Paced([&] { return Make(due); }));
      if (stop) return absl::OkStatus();
    }
    return failure_;
  }

 private:
  static absl::Status In(const RollUpStore& store, const absl::Status& status) {
    return base::Annotate(status, fmt::format("store {}", store.name));
  }
  bool IsOf(const catalog::Object& object) const {
    return object.writer == of_.writer && object.timeline == of_.timeline;
  }
  stores::Deadline Soon(uint64_t bytes = 0) const {
    return stores::Deadline::ForBytes(clock_, bytes, options_.cancelled);
  }
  // Does a step that returns whether it was one; whether the pass is to end.
  template <typename F>
  absl::StatusOr<bool> Paced(F step) {
    const base::Duration began = clock_.Monotonic();
    ASSIGN_OR_RETURN(const bool done, step());
    return done && options_.pause && options_.pause(clock_.Monotonic() - began);
  }

  // Containers are named in a file before they are put, until a record states them.
  std::string PendingPath() const { return options_.scratch_path + ".pending"; }
  absl::Status LoadPending() {
    if (!base::Exists(files_, PendingPath())) return absl::OkStatus();
    ASSIGN_OR_RETURN(const std::string text, base::ReadFile(files_, PendingPath()));
    std::istringstream lines(text);
    for (std::string name; std::getline(lines, name);) pending_.insert(name);
    return absl::OkStatus();
  }
  absl::Status SavePending() {
    if (pending_.empty()) return files_.Remove(PendingPath());
    std::string text;
    for (const std::string& name : pending_) text += name + "\n";
    return base::WriteFileAtomically(files_, PendingPath(), text, 0600);
  }
  // Removes the containers that this writer put and was killed before it stated them.
  absl::Status RemovePending() {
    if (of_.writer != by_) return absl::OkStatus();
    const size_t before = pending_.size();
    for (const std::string& name : std::set(pending_)) {
      if (!name.starts_with(folder_)) continue;
      if (!by_name_.contains(name) && !options_.policy.taken.contains(name)) {
        std::vector<std::string> names =
            ledger::SidecarsOf({.kind = catalog::Kind::kRollUp, .name = name});
        names.push_back(name);
        for (const RollUpStore& store : stores_) {
          for (const std::string& one : names) {
            RETURN_IF_ERROR(
                In(store, ledger::Remove(*store.pruning, one,
                                         ledger::evidence::NeverRecorded{known_}, Soon())));
          }
        }
      }
      pending_.erase(name);
    }
    return pending_.size() == before ? absl::OkStatus() : SavePending();
  }

  // Records the own containers that a killed pass left with only their manifests.
  absl::Status NoteUnlogged() {
    std::vector<ledger::Fact> facts;
    for (const std::string& name : known_.unlogged) {
      const auto found = by_name_.find(name);
      if (found == by_name_.end()) continue;
      catalog::Object container = *found->second;
      if (container.writer != by_ || container.timeline != of_.timeline || container.pruned)
        continue;
      uint64_t end = 0;
      for (const catalog::Object* part : catalog::PartsOf(inventory_, container)) {
        if (part->IsBlock() || part->container_offset != end) break;
        container.parts.push_back({part->name, end, part->stored_bytes});
        end += part->stored_bytes;
      }
      if (end != container.stored_bytes || !container.held.empty()) continue;
      facts.emplace_back(ledger::Stored{container});
      for (const std::string& store : container.rolls)
        facts.emplace_back(ledger::Reread{name, store});
    }
    return facts.empty() ? absl::OkStatus() : note_(facts);
  }

  // Removes what a store has beside the container that holds it, once that was read back there.
  absl::Status CleanUp(const RollUpStore& store) {
    std::map<std::string, std::vector<std::string>> held_by;
    const auto add = [&](const stores::ObjectInfo& info) {
      const std::string object = ledger::ObjectOfSidecar(info.name).value_or(info.name);
      const catalog::Object* const container = Replacing(object, store.name);
      if (container != nullptr) held_by[container->name].push_back(info.name);
    };
    // Manifests go first. Those of roll-ups stay as long as their bytes do, in whichever container.
    std::string manifests = ledger::ManifestName(folder_ + "live/");
    manifests.resize(manifests.rfind('.'));
    for (const std::string& prefix : {manifests, folder_}) {
      RETURN_IF_ERROR(ledger::ListAll(
          *store.store, prefix, [this] { return Soon(); }, add));
    }

    for (const auto& [name, names] : held_by) {
      const catalog::Object& container = *by_name_.at(name);
      absl::Status read = ReadBack(store, container);
      if (read.ok()) read = sidecars_.EnsureNested(container, {store.name, store.store});
      if (ledger::IsDamage(read)) {
        failure_ = base::MakeStatus(absl::StatusCode::kDataLoss,
                                    "store {}: roll-up {} is damaged, so its parts stay ({}); "
                                    "run `repair`",
                                    store.name, name, base::Message(read));
        continue;
      }
      RETURN_IF_ERROR(read);
      RETURN_IF_ERROR(RemoveParts(store, container, names));
    }
    return absl::OkStatus();
  }

  // `names` has the manifests first, and they go first.
  absl::Status RemoveParts(const RollUpStore& store, const catalog::Object& container,
                           std::span<const std::string> names) const {
    const auto data = std::ranges::find_if(
        names, [](const std::string& name) { return !ledger::ObjectOfSidecar(name).has_value(); });
    for (const auto group : {std::span(names.begin(), data), std::span(data, names.end())}) {
      RETURN_IF_ERROR(stores::ForEachInParallel(*store.pruning, group.size(), [&](size_t i) {
        const catalog::Object& moved =
            *by_name_.at(ledger::ObjectOfSidecar(group[i]).value_or(group[i]));
        return ledger::Remove(*store.pruning, group[i],
                              ledger::evidence::Moved{moved, container.name}, Soon());
      }));
    }
    return absl::OkStatus();
  }

  // The container for which an object may go from a store now; null: it stays.
  const catalog::Object* Replacing(const std::string& name, const std::string& store) const {
    const auto at = by_name_.find(name);
    if (at == by_name_.end()) return nullptr;
    const catalog::Object& object = *at->second;
    if (!object.held.contains(store) || !object.reread.has_value() ||
        clock_.Wall() - *object.reread < options_.parts_stay) {
      return nullptr;
    }
    const auto holder = by_name_.find(object.In(store).name);
    if (holder == by_name_.end()) return nullptr;
    const catalog::Object& container = *holder->second;
    if (container.pruned || !container.stores.contains(store)) return nullptr;
    // The store must know of it by its own logs: that of a third keeper may not be whole there.
    return container.writer == by_ || container.writer == of_.writer ? &container : nullptr;
  }

  // Brings a container that a log states to the stores that have its parts, and reads it back.
  absl::StatusOr<bool> GoOn(const catalog::Object& container) {
    const auto done = [&](const RollUpStore& store) {
      return container.stores.contains(store.name) && container.rolls.contains(store.name);
    };
    if (std::all_of(stores_.begin(), stores_.end(), done)) return false;
    const std::vector<const catalog::Object*> parts = catalog::PartsOf(inventory_, container);
    uint64_t bytes = 0;
    for (const catalog::Object* part : parts) bytes += part->stored_bytes;
    // What left it, re-wrapped or because another container was first, it need not be brought for.
    const bool whole = bytes == container.stored_bytes;
    std::vector<ledger::Fact> facts;
    std::vector<const RollUpStore*> lacking;
    bool did = false;
    for (const RollUpStore& store : stores_) {
      const bool there = container.stores.contains(store.name);
      if (done(store)) continue;
      const bool wanted = std::any_of(parts.begin(), parts.end(), [&](const catalog::Object* part) {
        return part->stores.contains(store.name) || part->damaged.contains(store.name);
      });
      if (!there && (!wanted || !whole)) continue;  // a new store, which `copy` fills
      did = true;
      const absl::Status read =
          there ? ReadBack(store, container) : absl::NotFoundError("not there yet");
      if (!read.ok() && !ledger::IsDamage(read)) return In(store, read);
      if (read.ok()) {
        RETURN_IF_ERROR(In(store, sidecars_.EnsureNested(container, {store.name, store.store})));
        facts.emplace_back(ledger::Reread{.name = container.name, .store = store.name});
      } else if (whole) {
        lacking.push_back(&store);
      }
    }
    if (!lacking.empty()) {
      ASSIGN_OR_RETURN(const Assembled made, Assemble(parts));
      if (base::DigestToHex(made.sha256) != container.stored_sha256) {
        // `copy` may have it from another store; the others need not wait for that.
        failure_ = base::MakeStatus(
            absl::StatusCode::kDataLoss,
            "{} cannot be rebuilt: some of its parts are intact in no store", container.name);
        return false;
      }
      for (const RollUpStore* store : lacking) {
        const stores::FileContent content(*made.file, made.bytes, made.sha256);
        RETURN_IF_ERROR(
            In(*store, ledger::Remove(*store->pruning, container.name,
                                      ledger::evidence::Rewritten{content, store->store.get()},
                                      Soon(made.bytes))));
        RETURN_IF_ERROR(In(*store, ReadBack(*store, container)));
        RETURN_IF_ERROR(In(*store, sidecars_.EnsureNested(container, {store->name, store->store})));
        if (container.damaged.contains(store->name)) {
          facts.emplace_back(
              ledger::Healed{.name = container.name, .store = store->name, .from = "its parts"});
        } else if (!container.stores.contains(store->name)) {
          facts.emplace_back(ledger::Copied{.name = container.name, .store = store->name});
        }
        facts.emplace_back(ledger::Reread{.name = container.name, .store = store->name});
      }
    }
    if (!facts.empty()) RETURN_IF_ERROR(note_(facts));
    return did;
  }

  absl::StatusOr<bool> Make(const catalog::RollUp& due) {
    ASSIGN_OR_RETURN(const Assembled made, Assemble(due.parts));
    // What is whole in no store stays for itself, to be healed.
    catalog::RollUp whole{.level = due.level, .number = due.number, .parts = made.parts};
    if (whole.parts.size() < 2) return false;
    if (by_name_.contains(catalog::ContainerOf(whole, by_).name)) return false;
    ASSIGN_OR_RETURN(catalog::Object container, NameContainer(&whole, made));
    pending_.insert(container.name);
    RETURN_IF_ERROR(SavePending());
    absl::Status failure;
    for (const RollUpStore& store : stores_) {
      const absl::Status put = Put(store, container.name, made);
      if (put.ok()) {
        container.stores.insert(store.name);
      } else if (failure.ok()) {
        failure = In(store, put);
      }
    }
    if (container.stores.empty()) return failure;
    container.has_manifest = true;
    ASSIGN_OR_RETURN(const ledger::Sidecars sidecars, Describe(container, made));
    std::vector<ledger::Fact> facts = {ledger::Stored{container}};
    for (const RollUpStore& store : stores_) {
      if (!container.stores.contains(store.name)) continue;
      absl::Status read = ReadBack(store, container);
      if (read.ok()) read = ledger::PutSidecars(*store.store, container.name, sidecars, Soon());
      if (read.ok()) facts.emplace_back(ledger::Reread{container.name, store.name});
      if (!read.ok() && failure.ok()) failure = In(store, read);
    }
    RETURN_IF_ERROR(note_(facts));
    pending_.erase(container.name);
    RETURN_IF_ERROR(SavePending());
    RETURN_IF_ERROR(failure);
    LOG_INFO("segments were rolled up", {"container", container.name},
             {"parts", static_cast<uint64_t>(whole.parts.size())},
             {"bytes", container.stored_bytes});
    return true;
  }

  absl::StatusOr<ledger::Sidecars> Describe(const catalog::Object& container,
                                            const Assembled& made) const {
    std::vector<catalog::Object> parts;
    for (size_t i = 0; i < made.parts.size(); ++i) {
      parts.emplace_back(*made.parts[i]).container_offset = container.parts[i].offset;
    }
    return ledger::DescribeRollUp(
        {.object = container, .timeline = known_.BeginningOf(of_.timeline), .at = clock_.Wall()},
        std::move(parts),
        [&](uint64_t offset, uint64_t bytes) {
          return ledger::ReadFileRange(*made.file, offset, bytes);
        },
        key_);
  }

  // Raises the roll-up's number until no store has an object of its name. What lies there and no
  // log states is left alone.
  absl::StatusOr<catalog::Object> NameContainer(catalog::RollUp* roll_up, const Assembled& made) {
    for (int tries = 0; tries < kNamesMax; ++tries, ++roll_up->number) {
      catalog::Object container = catalog::ContainerOf(*roll_up, by_);
      container.plain_sha256 = container.stored_sha256 = base::DigestToHex(made.sha256);
      bool taken =
          by_name_.contains(container.name) || options_.policy.taken.contains(container.name);
      for (const RollUpStore& store : stores_) {
        const absl::Status found = store.store->Stat(container.name, Soon()).status();
        if (!found.ok() && !absl::IsNotFound(found)) return In(store, found);
        // An own attempt that was interrupted is repeated under its name.
        taken = taken || (found.ok() &&
                          !(pending_.contains(container.name) && ReadBack(store, container).ok()));
      }
      if (!taken) return container;
    }
    return base::MakeStatus(absl::StatusCode::kAlreadyExists,
                            "{} and {} names before it are taken by unknown objects",
                            catalog::ContainerOf(*roll_up, by_).name, kNamesMax);
  }

  absl::Status Put(const RollUpStore& store, const std::string& name, const Assembled& made) {
    return store.store->Put(name, stores::FileContent(*made.file, made.bytes, made.sha256),
                            Soon(made.bytes));
  }
  absl::Status ReadBack(const RollUpStore& store, const catalog::Object& container) {
    return ledger::VerifyExtent(*store.store, container, {.name = container.name},
                                Soon(container.stored_bytes));
  }

  // The parts one after the other in the scratch file, but for those that are whole in no store.
  absl::StatusOr<Assembled> Assemble(const std::vector<const catalog::Object*>& parts) {
    Assembled made;
    ASSIGN_OR_RETURN(made.file, files_.Open(options_.scratch_path,
                                            {.write = true, .create = true, .truncate = true}));
    const ledger::StoresAhead from(clock_, readable_);
    for (const catalog::Object* part : parts) {
      // A larger one is read in a single request.
      if (part->stored_bytes <= stores::ReadAhead::kRequestBytesMax) from.Expect(*part);
    }
    for (const catalog::Object* part : parts) {
      const absl::Status fetched = Fetch(from, *part, *made.file, made.bytes);
      if (ledger::IsDamage(fetched)) continue;
      RETURN_IF_ERROR(fetched);
      made.parts.push_back(part);
      made.bytes += part->stored_bytes;
    }
    ASSIGN_OR_RETURN(made.sha256, ledger::DigestOfFile(*made.file, made.bytes));
    return made;
  }

  // The stored bytes of an object into the file, from the first store that has them right.
  absl::Status Fetch(const ledger::StoresAhead& from, const catalog::Object& object,
                     base::File& file, uint64_t at) {
    absl::Status failure = base::MakeStatus(absl::StatusCode::kNotFound,
                                            "{}: no store has an intact copy", object.name);
    for (const ledger::ReadableStore& store : from.readable()) {
      if (!object.stores.contains(store.name)) continue;
      absl::Status fetched =
          ledger::Download(store, object, file, at, [&] { return Soon(object.stored_bytes); });
      if (fetched.ok()) return fetched;
      if (!ledger::IsDamage(fetched)) failure = base::Annotate(fetched, "store " + store.name);
    }
    return failure;
  }

  base::Files& files_;
  base::Clock& clock_;
  const ledger::Catalog& known_;
  const catalog::Inventory& inventory_;
  const std::vector<RollUpStore>& stores_;
  const std::vector<ledger::ReadableStore> readable_;
  const ledger::Place& of_;
  const std::string& by_;
  const vault::SigningKey& key_;
  const Noting& note_;
  const RollUpOptions& options_;
  absl::Status failure_;      // of a container that stopped nothing else
  const std::string folder_;  // what a store has of this writer's archive lies below it
  // Its objects, and the containers of all.
  std::unordered_map<std::string_view, const catalog::Object*> by_name_;
  ledger::SidecarWriter sidecars_;
  std::set<std::string> pending_;
};

// The file that held one container at a time goes, whatever came of it.
absl::Status RemoveScratch(base::Files& files, const std::string& path, absl::Status status) {
  if (!base::Exists(files, path)) return status;
  const absl::Status removed = files.Remove(path);
  return status.ok() ? removed : status;
}

}  // namespace

absl::Status RollUpFor(base::Files& files, base::Clock& clock,
                       const std::vector<RollUpStore>& stores, const ledger::Catalog& known,
                       const ledger::Place& of, const std::string& by, const vault::SigningKey& key,
                       const Noting& note, const RollUpOptions& options) {
  return RemoveScratch(files, options.scratch_path,
                       Worker(files, clock, known, stores, of, by, key, note, options).Run());
}

}  // namespace depot
