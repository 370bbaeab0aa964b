#include "ledger/load.h"

#include <fmt/format.h>

#include <algorithm>
#include <future>
#include <map>
#include <optional>
#include <utility>

#include "base/sha256.h"
#include "base/status.h"
#include "catalog/breaks.h"
#include "catalog/pins.h"
#include "ledger/checkpoint.h"
#include "ledger/compact.h"
#include "ledger/findings.h"
#include "ledger/gatherer.h"
#include "ledger/heads.h"
#include "ledger/locate.h"
#include "ledger/names.h"
#include "ledger/recover.h"
#include "ledger/revoked.h"
#include "ledger/signed.h"
#include "ledger/timeline_order.h"

namespace ledger {
namespace {

// One copy of a log.
struct FoundCopy {
  size_t store = 0;                        // place in the list of stores
  std::vector<std::string> objects;        // of the log's folder
  std::vector<stores::ObjectInfo> chunks;  // among them
};
struct FoundLog {
  Place place;
  std::vector<FoundCopy> copies;
};

// So many chunks are tried to learn when a log began.
constexpr int kBeginningChunksMax = 8;
constexpr int kLoadAttemptsMax = 3;

// Requires a name from CheckpointName: GENERATION-WRITER-TIME, the first two of 16 digits each.
std::string WriterOfCheckpoint(const std::string& name) {
  const std::string file = base::BaseName(name);
  return file.substr(std::min<size_t>(file.size(), 17), 16);
}

// The key that the first record of a chunk names, unchecked.
std::optional<vault::VerifyingKey> KeyNamedByOpening(const Place& place, std::string_view bytes) {
  const auto record = DecodeLine(bytes.substr(0, bytes.find('\n')), place.Folder());
  const auto* opened = record.ok() ? std::get_if<Opened>(&record->fact) : nullptr;
  if (opened == nullptr) return std::nullopt;
  const auto key = vault::VerifyingKey::Parse(opened->public_key);
  return key.ok() ? std::optional(*key) : std::nullopt;
}

class Loader {
 public:
  Loader(base::Clock& clock, const std::vector<ReadableStore>& stores, const std::string& cluster,
         const LoadOptions& options, Trust& trust)
      : clock_(clock), cluster_(cluster), options_(options), trust_(trust), gatherer_(cluster) {
    for (const ReadableStore& store : stores)
      stores_.push_back({store.name, std::make_unique<stores::ReadAhead>(store.store, clock)});
    catalog_.inventory.cluster = cluster;
    catalog_.own_writer = options.own_writer;
  }

  absl::StatusOr<Catalog> Run() {
    for (size_t store = 0; store < stores_.size(); ++store) stores_[store].failure = List(store);
    for (const auto& [folder, log] : logs_) ExpectHeads(log);
    for (const auto& [folder, log] : logs_) TrustKeysOf(log);
    const std::vector<std::string> unusable = RestoreCheckpoint();
    ExpectLogs();
    SetRetiredLogsAside();

    keys_of_logs_ = trust_.keys().size();
    const std::vector<FoundLog*> logs = InOrder();
    for (const FoundLog* log : logs) ExpectChunks(*log);
    for (FoundLog* log : logs) Read(*log);
    RecoverObjects(stores_, Deadlines(), trust_, gatherer_, &catalog_);
    CheckCheckpoints(unusable);
    if (options_.thorough) CheckStoreIds();
    Locate();
    return Conclude();
  }

  // Whether findings may be the result of something that changed during the load.
  bool ShouldRepeat() const {
    if (trust_.keys().size() > keys_of_logs_) return true;
    return std::any_of(stores_.begin(), stores_.end(), [&](const ListedStore& store) {
      bool fresh = false;
      const auto compare = [&](const stores::ObjectInfo& object) {
        fresh = fresh || (GenerationOf(object.name) && !store.listing.Has(object.name));
      };
      return store.failure.ok() &&
             ListAll(*store.store, CheckpointsFolder(cluster_), Deadlines(), compare).ok() && fresh;
    });
  }

 private:
  stores::Deadline Soon() const {
    return stores::Deadline::In(clock_, options_.timeout, options_.cancelled);
  }

  NextDeadline Deadlines() const {
    return [this] { return Soon(); };
  }

  FoundCopy& CopyOf(const Place& place, size_t store) {
    FoundLog& log = logs_[place.Folder()];
    log.place = place;
    if (log.copies.empty() || log.copies.back().store != store) log.copies.push_back({store});
    return log.copies.back();
  }

  absl::Status List(size_t number) {
    ListedStore& store = stores_[number];
    // Beside the listing, where that saves a round trip.
    const bool early = store.store->traits().parallel_calls > 1;
    auto reading_id = std::async(early ? std::launch::async : std::launch::deferred,
                                 [&] { return ReadStoreId(*store.store, cluster_, Soon()); });
    std::optional<Place> place;
    std::string folder, inside, log, decisions;  // of `place`
    RETURN_IF_ERROR(ListAll(*store.store, cluster_ + "/", Deadlines(), [&](const auto& object) {
      // Names come in order, so most are in the folder of the one before.
      if (!place.has_value() || !object.name.starts_with(inside)) {
        place = Place::OfName(object.name);
        if (place.has_value()) {
          folder = place->Folder();
          inside = folder + "/";
          log = LogFolder(*place);
          decisions = DecisionsFolder(*place);
        }
      }
      if (place.has_value() && object.name.starts_with(log)) {
        FoundCopy& copy = CopyOf(*place, number);
        if (ChunkRange(object.name).has_value()) copy.chunks.push_back(object);
        return copy.objects.push_back(object.name);
      }
      store.listing.Add(object);
      if (GenerationOf(object.name).has_value()) checkpoints_.insert(object.name);
      if (!place.has_value()) return;
      if (inhabited_.empty() || *inhabited_.rbegin() != folder) inhabited_.insert(folder);
      if (object.name.starts_with(decisions)) {
        decisions_[{folder, number}].push_back(object.name);
      }
      std::optional<std::string> described = ObjectOfSidecar(object.name);
      if (described.has_value() && ManifestName(*described) == object.name) {
        store.described.push_back(*std::move(described));
        with_manifests_.emplace(folder, number);
      }
    }));
    if (!store.listing.Has(StoreIdName(cluster_))) return absl::OkStatus();
    absl::StatusOr<std::string> id = reading_id.get();
    // It may have been written between the two requests.
    if (early && absl::IsNotFound(id.status())) id = ReadStoreId(*store.store, cluster_, Soon());
    if (id.ok()) catalog_.store_ids[store.name] = *id;
    const bool of_the_store = StoreFailed(id.status()) && !absl::IsPermissionDenied(id.status());
    return of_the_store ? id.status() : absl::OkStatus();
  }

  // A checkpoint's bytes, if they are signed. Failures of the store are noted in it.
  absl::StatusOr<std::string> GetCheckpoint(ListedStore& store, const std::string& name) {
    RETURN_IF_ERROR(store.failure);
    auto bytes = stores::GetBytes(*store.store, name, kPackedBytesMax, Soon());
    if (StoreFailed(bytes.status()) && !absl::IsPermissionDenied(bytes.status())) {
      store.failure = bytes.status();
    }
    if (absl::IsNotFound(bytes.status())) return absl::NotFoundError("the checkpoint is missing");
    RETURN_IF_ERROR(bytes.status());
    trust_.Consider(KeyNamedBy(*bytes), store.name, name);
    const absl::Status checked = CheckCheckpoint(name, *bytes, trust_.keys());
    if (IsSignedAfterRevocation(checked, *bytes, trust_.keys())) {
      Ignore(store, name);
    } else {
      catalog_.untrusted_signer |= absl::IsPermissionDenied(checked);
    }
    RETURN_IF_ERROR(checked);
    return bytes;
  }

  // Begins with the newest checkpoint that is intact in some store. Returns the newer ones.
  std::vector<std::string> RestoreCheckpoint() {
    std::vector<std::string> unusable;
    for (auto name = checkpoints_.rbegin(); name != checkpoints_.rend(); ++name) {
      for (ListedStore& store : stores_) {
        if (!store.listing.Has(*name)) continue;
        const absl::StatusOr<std::string> bytes = GetCheckpoint(store, *name);
        absl::StatusOr<Catalog> state =
            bytes.ok() ? DecodeCheckpoint(*name, *bytes, trust_.keys()) : bytes.status();
        if (state.ok()) {
          Restore(*std::move(state));
          fell_back_ = !unusable.empty();
          return unusable;
        }
        if (store.failure.ok()) Report(store, *name, state.status());
      }
      unusable.push_back(*name);
    }
    return unusable;
  }

  void Restore(Catalog state) {
    Renaming renaming =
        MatchStores(state.store_ids, catalog_.store_ids, IsOwnCheckpoint(state.checkpoint.name));
    for (const auto& [name, id] : catalog_.store_ids) renaming["#" + id] = name;
    checkpoint_store_ids_ = state.store_ids;
    for (catalog::Object& object : state.inventory.objects) RenameStores(renaming, &object);
    NoteWritersElsewhere(state.inventory);
    gatherer_.builder().Restore(std::move(state.inventory), state.decisions);
    catalog_.checkpoint = std::move(state.checkpoint);
    catalog_.acknowledgements = std::move(state.acknowledgements);
    catalog_.beginnings = state.beginnings;
    checkpointed_ = std::move(state.beginnings);
  }

  // A host's disk gets checkpoints, which cover all logs, but not the logs of other hosts.
  void NoteWritersElsewhere(const catalog::Inventory& checkpointed) {
    if (checkpoint_store_ids_.empty()) return;
    for (const ListedStore& store : stores_) {
      if (!catalog_.store_ids.contains(store.name)) continue;
      std::map<std::string_view, bool> writes_here;
      for (const catalog::Object& o : checkpointed.objects) {
        // A roll-up may have been made by another keeper, in its own stores.
        writes_here[*o.writer] |= o.damaged.contains(store.name) ||
                                  (o.stores.contains(store.name) && !o.held.contains(store.name));
      }
      for (const auto& [writer, here] : writes_here) {
        if (!here) writers_elsewhere_.emplace(writer, store.name);
      }
    }
  }

  // The log says which checkpoints were written, so the removal of the newest one shows.
  void CheckCheckpoints(const std::vector<std::string>& unusable) {
    const Checkpoint& used = catalog_.checkpoint;
    std::set<std::string> expected;
    for (const std::string& name : announced_checkpoints_) {
      const bool newer = GenerationOf(name) > GenerationOf(used.name);
      if (newer && std::count(unusable.begin(), unusable.end(), name) == 0) expected.insert(name);
      if (options_.thorough && name == used.name) expected.insert(name);
    }
    const bool is_newest = !fell_back_ && expected.size() == expected.count(used.name);
    if (options_.thorough && is_newest && !used.parent.empty()) expected.insert(used.parent);
    for (ListedStore& store : stores_) {
      std::set<std::string> names = expected;
      if (!WasGivenCheckpoint(store)) {
        std::erase_if(names, [&](const std::string& name) { return name <= used.name; });
      } else if (!store.listing.Has(used.parent) && checkpoints_.contains(used.parent) &&
                 WriterOfCheckpoint(used.parent) != WriterOfCheckpoint(used.name)) {
        names.erase(used.parent);  // its writer may have other stores
      }
      if (options_.thorough && store.listing.Has(used.name)) names.insert(used.name);
      for (const std::string& name : names) {
        const absl::Status read = GetCheckpoint(store, name).status();
        if (!read.ok() && store.failure.ok()) Report(store, name, read);
      }
    }
  }

  bool IsOwnCheckpoint(const std::string& name) const {
    return WriterOfCheckpoint(name) == options_.own_writer;
  }

  // False for a store that the keeper which wrote the checkpoint in use does not have.
  bool WasGivenCheckpoint(const ListedStore& store) const {
    const auto own = catalog_.store_ids.find(store.name);
    return own == catalog_.store_ids.end() || checkpoint_store_ids_.empty() ||
           IsOwnCheckpoint(catalog_.checkpoint.name) ||
           std::ranges::any_of(checkpoint_store_ids_,
                               [&](const auto& theirs) { return theirs.second == own->second; });
  }

  void CheckStoreIds() {
    for (const ListedStore& store : stores_) {
      if (!store.failure.ok() || catalog_.store_ids.contains(store.name)) continue;
      if (!store.listing.Has(StoreIdName(cluster_)) && store.described.empty()) continue;
      const absl::Status read = ReadStoreId(*store.store, cluster_, Soon()).status();
      if (read.ok()) continue;  // it was not listed yet
      Report(store, StoreIdName(cluster_),
             absl::IsNotFound(read) ? absl::NotFoundError("the store's id is missing") : read);
    }
  }

  // A log that no store lists is asked for by name where manifests or the checkpoint speak of it.
  void ExpectLogs() {
    const std::set<std::string> retired(catalog_.checkpoint.retired.begin(),
                                        catalog_.checkpoint.retired.end());
    for (const auto& [folder, covered] : catalog_.checkpoint.logs) {
      if (retired.contains(folder)) continue;
      for (size_t store = 0; store < stores_.size(); ++store) {
        if (stores_[store].listing.Has(catalog_.checkpoint.name) &&
            !writers_elsewhere_.contains({base::BaseName(folder), stores_[store].name})) {
          with_manifests_.emplace(folder, store);
        }
      }
    }
    std::set<std::string> unlisted;
    for (const auto& [folder, store] : with_manifests_) {
      const auto log = logs_.find(folder);
      const auto answers = [&](const FoundCopy& copy) { return stores_[copy.store].failure.ok(); };
      if (log == logs_.end() || std::ranges::none_of(log->second.copies, answers))
        unlisted.insert(folder);
    }
    for (const auto& [folder, store] : with_manifests_) {
      const std::optional<Place> place = Place::OfName(folder + "/");
      if (place.has_value() && unlisted.contains(folder)) CopyOf(*place, store);
    }
  }

  // A retired log counts again once its writer has added to it.
  void SetRetiredLogsAside() {
    for (const std::string& folder : catalog_.checkpoint.retired) {
      const auto log = logs_.find(folder);
      if (log == logs_.end() || inhabited_.contains(folder)) continue;
      const uint64_t end = catalog_.checkpoint.logs.at(folder).end.seq;
      const auto old = [&](const std::string& name) {
        const std::optional<SeqRange> range = ChunkRange(name);
        return range.has_value() ? range->last <= end : HeadGeneration(name).has_value();
      };
      const auto unchanged = [&](const FoundCopy& copy) {
        return std::ranges::all_of(copy.objects, old);
      };
      if (!std::ranges::all_of(log->second.copies, unchanged)) continue;
      for (const FoundCopy& copy : log->second.copies) {
        catalog_.retired_objects[stores_[copy.store].name].insert(copy.objects.begin(),
                                                                  copy.objects.end());
      }
      logs_.erase(log);
    }
  }

  // The first chunk comes before them only where it is peeked at. Otherwise it is read after them,
  // and would cost a round trip of its own.
  void ExpectHeads(const FoundLog& log) {
    const bool peeks = logs_.size() > 1 || options_.trust_any_signer;
    for (const FoundCopy& copy : log.copies) {
      stores::ReadAhead& store = *stores_[copy.store].store;
      for (const stores::ObjectInfo& chunk : copy.chunks) {
        if (peeks && ChunkRange(chunk.name).value_or(SeqRange()).first == 1)
          store.ExpectObject(chunk.name, chunk.bytes);
      }
      for (const std::string& name : copy.objects) {
        if (!ChunkRange(name).has_value()) store.ExpectObject(name, kHeadBytesMax);
      }
    }
  }

  // What cannot be read here is said when the whole log is.
  absl::StatusOr<std::string> Peek(const FoundCopy& copy, const std::string& name) const {
    RETURN_IF_ERROR(stores_[copy.store].failure);
    return stores::GetBytes(*stores_[copy.store].store, name,
                            ChunkRange(name).has_value() ? kChunkBytesMax : kHeadBytesMax, Soon());
  }

  void TrustKeysOf(const FoundLog& log) {
    if (!options_.trust_any_signer) return;
    for (const FoundCopy& copy : log.copies) {
      for (const std::string& name : copy.objects) {
        const auto range = ChunkRange(name);
        if (range.has_value() ? range->first != 1 : !HeadGeneration(name).has_value()) continue;
        const auto bytes = Peek(copy, name);
        if (!bytes.ok()) continue;
        const auto key =
            range.has_value() ? KeyNamedByOpening(log.place, *bytes) : KeyNamedByHead(*bytes);
        trust_.Consider(key, stores_[copy.store].name, log.place.Folder());
      }
    }
  }

  // Timelines are listed in the order of their beginnings, and the logs of one in that of their
  // writers' ids.
  std::vector<FoundLog*> InOrder() {
    std::vector<FoundLog*> logs;
    for (auto& [folder, log] : logs_) logs.push_back(&log);
    if (logs.size() < 2) return logs;
    std::map<catalog::Timeline, Beginning> beginnings = checkpointed_;
    for (const FoundLog* log : logs) {
      const catalog::Timeline& timeline = log->place.timeline;
      if (!checkpointed_.contains(timeline)) beginnings[timeline].Merge(PeekBeginning(*log));
    }
    const std::map<catalog::Timeline, Time> began = BeginningTimes(beginnings);
    std::stable_sort(logs.begin(), logs.end(), [&](const FoundLog* a, const FoundLog* b) {
      return began.at(a->place.timeline) < began.at(b->place.timeline);
    });
    return logs;
  }

  // By the first intact chunk; where none is, by the head.
  Beginning PeekBeginning(const FoundLog& log) const {
    Beginning beginning;
    for (const FoundCopy& copy : log.copies) {
      int tries = 0;
      for (const std::string& name : copy.objects) {
        const auto range = ChunkRange(name);
        if (range.has_value() && ++tries > kBeginningChunksMax) continue;
        const auto bytes = Peek(copy, name);
        if (!bytes.ok()) continue;
        if (!range.has_value()) {
          const auto head = DecodeHead(log.place, *bytes, trust_.keys());
          if (head.ok()) beginning.at = std::min(beginning.at, head->at);
          continue;
        }
        const auto chunk = DecodeChunk(log.place, *bytes, *range, {}, trust_.keys());
        if (!chunk.ok()) continue;
        const Record& first = chunk->records.front();
        if (std::holds_alternative<Opened>(first.fact)) return BeginningOf(first);
        beginning.at = std::min(beginning.at, first.at);
        break;
      }
    }
    return beginning;
  }

  std::unique_ptr<base::File> LocalCopyOf(const Place& place) const {
    if (options_.files == nullptr) return nullptr;
    auto file = options_.files->Open(LocalLogPath(options_.logs_dir, place), {});
    return file.ok() ? *std::move(file) : nullptr;  // most logs are other hosts'
  }

  // `place` outlives the gatherer.
  void Take(const Place& place, StoredLog& log, bool first, Record record) {
    const catalog::Timeline& timeline = log.place.timeline;
    if (first && (record.seq == 1 || !checkpointed_.contains(timeline))) {
      catalog_.beginnings[timeline].Merge(BeginningOf(record));
    }
    ++catalog_.since_checkpoint;
    if (IsDecision(record)) AddToRuns(record.seq, &log.decisions);
    const bool own = place.writer == options_.own_writer;
    RenameStores(MatchStores(record.store_ids, catalog_.store_ids, own), &record.fact);

    const auto* note = std::get_if<Annotated>(&record.fact);
    if (note != nullptr && note->name == ReportedFindingName(cluster_)) {
      catalog_.findings.push_back({.what = note->note});
    } else if (note != nullptr && note->name.starts_with(FindingsFolder(cluster_))) {
      catalog_.acknowledgements.insert(note->name);
    } else if (note != nullptr && GenerationOf(note->name).has_value()) {
      announced_checkpoints_.insert(note->name);
    } else {
      gatherer_.Take(place, std::move(record));
    }
  }

  // See ReadOptions::floor.
  uint64_t FloorOf(const Place& place) const {
    if (options_.thorough && !fell_back_) return CollectableSeq(catalog_, place);
    const auto covered = catalog_.checkpoint.logs.find(place.Folder());
    return covered == catalog_.checkpoint.logs.end() ? 0 : covered->second.end.seq;
  }

  void ExpectChunks(const FoundLog& log) {
    const uint64_t floor = FloorOf(log.place);
    for (const FoundCopy& copy : log.copies) {
      for (const stores::ObjectInfo& chunk : copy.chunks) {
        if (ChunkRange(chunk.name).value_or(SeqRange()).last > floor)
          stores_[copy.store].store->ExpectObject(chunk.name, chunk.bytes);
      }
    }
  }

  // A keeper signs a head after whatever else it adds to its log.
  bool HasIgnoredHead(const Place& place, const FoundCopy& copy, uint64_t generation) const {
    const absl::StatusOr<std::string> bytes = Peek(copy, HeadName(place, generation));
    return bytes.ok() && IsSignedAfterRevocation(DecodeHead(place, *bytes, trust_.keys()).status(),
                                                 *bytes, trust_.keys());
  }

  void Read(FoundLog& log) {
    const std::string folder = log.place.Folder();
    std::erase_if(log.copies, [&](const auto& copy) { return !stores_[copy.store].failure.ok(); });
    std::vector<LogSource> sources;
    for (FoundCopy& copy : log.copies) {
      std::ranges::move(decisions_[{folder, copy.store}], std::back_inserter(copy.objects));
      sources.push_back({stores_[copy.store].store.get(), std::move(copy.objects)});
    }

    const auto found = catalog_.checkpoint.logs.find(folder);
    const Checkpoint::Covered covered =
        found == catalog_.checkpoint.logs.end() ? Checkpoint::Covered() : found->second;
    StoredLog stored{.place = log.place, .floor = FloorOf(log.place)};
    stored.alone = !inhabited_.contains(folder);
    std::optional<Time> last_record;
    std::vector<LogCopy> copies = ReadLog(log.place, sources,
                                          {.trusted = trust_.keys(),
                                           .deadline = Deadlines(),
                                           .local = LocalCopyOf(log.place),
                                           .after = covered.end,
                                           .floor = stored.floor,
                                           .thorough = options_.thorough,
                                           .end = &stored.end},
                                          [&](Record record) {
                                            const bool first =
                                                !std::exchange(last_record, record.at).has_value();
                                            Take(log.place, stored, first, std::move(record));
                                          });
    if (last_record.has_value()) Signed(log.place, *last_record);

    for (size_t i = 0; i < copies.size(); ++i) {
      ListedStore& store = stores_[log.copies[i].store];
      LogCopy& copy = copies[i];
      store.failure = copy.failure;
      if (!copy.failure.ok()) continue;
      for (const std::string& what : copy.findings)
        catalog_.findings.push_back({.store = store.name, .what = what});
      catalog_.untrusted_signer |= copy.untrusted;
      if (!copy.head.has_value() && HasIgnoredHead(log.place, log.copies[i], copy.head_generation))
        Ignore(store, folder);
      if (copy.head.has_value()) {
        gatherer_.Saw(log.place, copy.head->watched);
        Signed(log.place, copy.head->at);
      }
      stored.copies[store.name] = std::move(copy);
    }
    catalog_.stored_logs.push_back(std::move(stored));
  }

  void Locate() {
    InventoryBuilder& builder = gatherer_.builder();
    std::set<std::string> names;
    std::map<std::string, const Listing*> listings;
    for (const ListedStore& store : stores_) {
      names.insert(store.name);
      if (store.failure.ok()) listings[store.name] = &store.listing;
    }
    AdoptRenamedCopies(names, listings, &builder.mutable_inventory());
    for (const ListedStore& store : stores_) AdoptDescribedCopies(store, builder);

    for (const auto& [timeline, beginning] : catalog_.beginnings) {
      if (beginning.blind) builder.BeganBlind(timeline);
      builder.mutable_inventory().starts[timeline] = beginning.start;
    }
    catalog_.decisions = builder.Decisions();
    SortByBeginning(catalog_.beginnings, &builder.mutable_inventory().timelines);
    catalog_.inventory = builder.Take();
    PutEmptyTwinsFirst(catalog_.beginnings, &catalog_.inventory);
    catalog::PutOutlivedTimelinesFirst(&catalog_.inventory);
    SortByTimeline(&catalog_.inventory);
    catalog_.revived = catalog::RevivePinned(&catalog_.inventory, [&](const catalog::Object& o) {
      return std::ranges::any_of(
          listings, [&](const auto& store) { return store.second->Has(o.In(store.first).name); });
    });

    catalog_.undelivered = UndeliveredObjects(names, options_.own_writer, catalog_.inventory);
    if (!options_.mark_missing) return;
    // Only then does it show which objects are left in no store of this reader.
    MarkMissing();
    ExpectInOwnStores(names, &catalog_.inventory);
    MarkMissing();
    for (const catalog::Object& object : catalog_.inventory.objects) {
      if (!object.stores.empty()) catalog_.undelivered.erase(object.name);  // it has just arrived
    }
  }

  void MarkMissing() {
    for (ListedStore& store : stores_) {
      if (!store.failure.ok()) continue;
      store.failure = MarkMissingCopies(store.name, *store.store, store.listing, Deadlines(),
                                        &catalog_.inventory);
    }
  }

  absl::StatusOr<Catalog> Conclude() {
    std::string reasons;
    for (const ListedStore& store : stores_) {
      if (store.failure.ok()) continue;
      reasons += fmt::format("{}{}: {}", reasons.empty() ? "" : "; store ", store.name,
                             base::Message(store.failure));
      catalog_.unreadable.emplace_back(store.name, store.failure);
    }
    if (catalog_.unreadable.size() == stores_.size()) {
      return base::MakeStatus(absl::StatusCode::kUnavailable, "cannot read store {}", reasons);
    }

    catalog_.logs = logs_.size();
    catalog_.trusted = trust_.keys();
    catalog_.warnings.insert(catalog_.warnings.begin(), trust_.warnings().begin(),
                             trust_.warnings().end());
    for (const StoredLog& log : catalog_.stored_logs) SayWhoIsBehind(log);
    // Only now are all acknowledgements known.
    for (Finding& finding : std::exchange(catalog_.findings, {}))
      AddFinding(std::move(finding), &catalog_);
    return std::move(catalog_);
  }

  void Signed(const Place& place, Time at) {
    Time& last = catalog_.last_signed.emplace(place.writer, at).first->second;
    last = std::max(last, at);
  }

  void SayWhoIsBehind(const StoredLog& log) {
    uint64_t most = 0;
    for (const auto& [store, copy] : log.copies) most = std::max(most, copy.records);
    for (const ListedStore& store : stores_) {
      const auto copy = log.copies.find(store.name);
      if (store.failure.ok() && (copy == log.copies.end() ? 0 : copy->second.records) < most) {
        catalog_.behind[store.name].insert(log.place.Folder());
      }
    }
  }

  void Ignore(const ListedStore& from, const std::string& name) {
    if (!ignored_.emplace(from.name, name).second) return;
    catalog_.warnings.push_back(
        fmt::format("store {}: {}: what a revoked key has signed since its revocation is ignored; "
                    "if that keeper still writes, replace the store's credentials",
                    from.name, name));
  }

  void Report(const ListedStore& from, const std::string& name, const absl::Status& why) {
    if (ignored_.contains({from.name, name})) return;
    const Finding finding{.store = from.name,
                          .what = fmt::format("{}: {}", name, base::Message(why))};
    if (std::ranges::count(catalog_.findings, finding) == 0) catalog_.findings.push_back(finding);
  }

  base::Clock& clock_;
  const std::string& cluster_;
  const LoadOptions& options_;
  Trust& trust_;
  size_t keys_of_logs_ = 0;  // that were trusted when the logs were read
  std::vector<ListedStore> stores_;
  std::map<std::string, FoundLog> logs_;  // by folder
  std::map<std::pair<std::string, size_t>, std::vector<std::string>>
      decisions_;                                            // by folder and store
  std::set<std::pair<std::string, size_t>> with_manifests_;  // folder and store
  std::set<std::string> checkpoints_;                        // that are listed
  std::set<std::string> inhabited_;                          // folders with more than a log
  std::set<std::string> announced_checkpoints_;
  StoreIds checkpoint_store_ids_;
  std::set<std::pair<std::string, std::string>> writers_elsewhere_;  // writer, and store it lacks
  std::set<std::pair<std::string, std::string>> ignored_;            // store, and checkpoint or log
  bool fell_back_ = false;  // to an older checkpoint, whose parent may be gone by right
  std::map<catalog::Timeline, Beginning> checkpointed_;
  Gatherer gatherer_;
  Catalog catalog_;
};

}  // namespace

absl::StatusOr<Catalog> LoadCatalog(base::Clock& clock, const std::vector<ReadableStore>& stores,
                                    const std::string& cluster, const LoadOptions& options) {
  Trust trust(options);
  for (int attempt = 1;; ++attempt) {
    Loader loader(clock, stores, cluster, options, trust);
    absl::StatusOr<Catalog> loaded = loader.Run();
    if (!loaded.ok() || loaded->findings.empty()) return loaded;
    if (attempt == kLoadAttemptsMax || !loader.ShouldRepeat()) return loaded;
  }
}

}  // namespace ledger
