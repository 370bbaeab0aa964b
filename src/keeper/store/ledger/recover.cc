#include "ledger/recover.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <map>
#include <ranges>
#include <set>
#include <tuple>
#include <utility>

#include "base/status.h"
#include "ledger/manifest.h"
#include "ledger/names.h"
#include "ledger/signed.h"

namespace ledger {
namespace {

// A writer's segments in one timeline.
using Archive = std::pair<catalog::Timeline, std::string>;

// The first revisions of some segments.
class SegmentStarts {
 public:
  void Add(std::string_view name) {
    const std::optional<int64_t> revision = FirstRevisionOf(name);
    const std::optional<Place> place = revision.has_value() ? Place::OfName(name) : std::nullopt;
    if (place.has_value()) starts_[{place->timeline, place->writer}].insert(*revision);
  }
  void Add(const catalog::Object& segment) {
    starts_[{segment.timeline, segment.writer}].insert(segment.first_revision);
  }
  bool AnyIn(const catalog::Object& block) const {
    const auto archive = starts_.find({block.timeline, block.writer});
    if (archive == starts_.end()) return false;
    const auto start = archive->second.lower_bound(block.first_revision);
    return start != archive->second.end() && *start <= block.last_revision;
  }
  bool HasAllOf(const catalog::Object& block) const {
    if (!AnyIn(block)) return false;
    const std::set<int64_t>& starts = starts_.at({block.timeline, block.writer});
    return std::distance(starts.lower_bound(block.first_revision),
                         starts.upper_bound(block.last_revision)) == block.segments;
  }

 private:
  std::map<Archive, std::set<int64_t>> starts_;
};

class Recovery {
 public:
  Recovery(std::vector<ListedStore>& stores, const NextDeadline& deadline, Trust& trust,
           Gatherer& gatherer, Catalog& known)
      : stores_(stores),
        deadline_(deadline),
        trust_(trust),
        gatherer_(gatherer),
        builder_(gatherer.builder()),
        known_(known) {}

  void Run() {
    const std::set<std::string> unstated = UnstatedNames();
    OpenBlocksSpokenOf(unstated);
    AdoptManifests(unstated);
    for (catalog::Object* container : gatherer_.Incomplete()) Complete(container);
    DropRewrappedBlocks();
    for (const std::string& name : gatherer_.WaitingPins()) {
      if (!gatherer_.States(name)) OpenPrunedBlockWith(name);
    }
    gatherer_.Finish(!known_.checkpoint.name.empty(), &known_.findings);
    MarkDescribedButMissing();
  }

 private:
  // The first copy of a sidecar that `decode` accepts.
  template <typename T, typename Decode>
  absl::StatusOr<T> ReadSidecar(const std::string& name, size_t bytes_max, Decode decode) {
    absl::Status failure = absl::NotFoundError("no store has it");
    // Stores that list it come first: asking the others costs a round trip each time.
    std::vector<std::reference_wrapper<ListedStore>> ordered(stores_.begin(), stores_.end());
    std::stable_partition(ordered.begin(), ordered.end(),
                          [&](const ListedStore& store) { return store.listing.Has(name); });
    for (ListedStore& store : ordered) {
      if (!store.failure.ok()) continue;
      const auto bytes = stores::GetBytes(*store.store, name, bytes_max, deadline_());
      if (absl::IsNotFound(bytes.status())) continue;
      if (StoreFailed(bytes.status()) && !absl::IsPermissionDenied(bytes.status())) {
        store.failure = bytes.status();
        continue;
      }
      if (bytes.ok() && trust_.any_signer()) trust_.Consider(KeyNamedBy(*bytes), store.name, name);
      absl::StatusOr<T> decoded = bytes.ok() ? decode(*bytes) : bytes.status();
      if (decoded.ok()) return decoded;
      failure = base::Annotate(decoded.status(), "store " + store.name);
    }
    return failure;
  }
  absl::StatusOr<Manifest> ManifestOf(const std::string& object) {
    return ReadSidecar<Manifest>(ManifestName(object), kManifestBytesMax, [&](const auto& bytes) {
      return DecodeManifest(object, bytes, trust_.keys());
    });
  }
  absl::StatusOr<std::vector<catalog::Object>> IndexOf(const std::string& roll_up) {
    return ReadSidecar<std::vector<catalog::Object>>(
        IndexName(roll_up), kPackedBytesMax,
        [&](const auto& bytes) { return DecodeIndex(roll_up, bytes, trust_.keys()); });
  }

  bool IsListed(const std::string& name) const {
    return std::ranges::any_of(stores_, [&](const auto& store) { return store.listing.Has(name); });
  }

  template <typename Predicate>
  bool InRollUpThat(const catalog::Object& block, Predicate matches) const {
    const catalog::Object* outer = builder_.Find(block.container);
    for (int level = 0; outer != nullptr && level < kLevelMax; ++level) {
      if (matches(*outer)) return true;
      outer = builder_.Find(outer->container);
    }
    return false;
  }
  bool InPrunedRollUp(const catalog::Object& block) const {
    return InRollUpThat(block, [this](const catalog::Object& outer) {
      return outer.pruned || gatherer_.WasPruned(outer.name);
    });
  }

  void ReportLostIndex(const std::string& roll_up) {
    const bool all_read = std::ranges::all_of(stores_, &absl::Status::ok, &ListedStore::failure);
    known_.findings.push_back(
        {.what = fmt::format("{}: it is needed and intact in no store{}", IndexName(roll_up),
                             all_read ? ": `repair` rebuilds it" : " that could be read")});
  }

  // A record after the checkpoint may speak of a segment that it has in a block. So may a manifest
  // in a store that the checkpoint's writer does not have, which would state the segment twice.
  void OpenBlocksSpokenOf(const std::set<std::string>& unstated) {
    const std::vector<std::string> unknown = gatherer_.Unknown();
    if (unknown.empty() && unstated.empty()) return;
    SegmentStarts in_records;
    for (const std::string& name : unknown) in_records.Add(name);
    SegmentStarts in_manifests;
    for (const std::string& name : unstated) in_manifests.Add(name);
    const auto is_needed = [&](const catalog::Object& block) {
      return in_records.AnyIn(block) && !InPrunedRollUp(block);
    };
    std::map<std::string, std::vector<catalog::Object>> blocks;  // by roll-up
    for (const catalog::Object& object : builder_.inventory().objects) {
      if (!object.IsBlock() || !(is_needed(object) || in_manifests.AnyIn(object))) continue;
      blocks[object.container].push_back(object);
    }

    for (const ListedStore& store : stores_) {
      for (const auto& [roll_up, of_roll_up] : blocks) {
        const std::string index = IndexName(roll_up);
        if (const auto bytes = store.listing.BytesOf(index))
          store.store->ExpectObject(index, *bytes);
      }
    }
    for (const auto& [roll_up, of_roll_up] : blocks) {
      const auto index = IndexOf(roll_up);
      for (const catalog::Object& block : of_roll_up) {
        auto segments = index.ok() ? Unfold(block, *index) : std::nullopt;
        if (segments.has_value()) {
          known_.since_checkpoint += segments->size();
          builder_.OpenBlock(block.name, *std::move(segments));
          continue;
        }
        if (!is_needed(block)) continue;
        ReportLostIndex(roll_up);  // the record may be a pin
        break;
      }
    }
  }

  // A rewrap moves segments out of their roll-up, and prunes that. A block left in it would state
  // them a second time, with the old keys, and a pin could revive it.
  void DropRewrappedBlocks() {
    SegmentStarts moved;
    for (const std::string& name : gatherer_.WaitingRewraps()) moved.Add(name);
    std::vector<std::string> emptied;
    for (const catalog::Object& object : builder_.inventory().objects) {
      if (object.IsBlock() && moved.HasAllOf(object) && InPrunedRollUp(object))
        emptied.push_back(object.name);
    }
    for (const std::string& name : emptied) builder_.OpenBlock(name, {});
  }

  // For a pin, which overrules a prune. An earlier release's checkpoint may also have the block
  // from before a rewrap, so this comes after all other sources, and takes the newest block.
  void OpenPrunedBlockWith(const std::string& name) {
    SegmentStarts start;
    start.Add(name);
    const auto is_named = [&](const catalog::Object& segment) {
      return segment.name == name || std::ranges::count(segment.former_names, name) > 0;
    };
    const auto is_stored = [this](const catalog::Object& outer) { return IsListed(outer.name); };
    catalog::Object* unopened = nullptr;
    for (catalog::Object& block : std::views::reverse(builder_.mutable_inventory().objects)) {
      if (!block.IsBlock() || !start.AnyIn(block) || !InPrunedRollUp(block)) continue;
      std::optional<std::vector<catalog::Object>> segments;
      if (IsListed(IndexName(*block.container))) {
        if (const auto index = IndexOf(block.container); index.ok())
          segments = Unfold(block, *index);
      }
      if (!segments.has_value()) {
        if (unopened == nullptr && InRollUpThat(block, is_stored)) unopened = &block;
      } else if (std::ranges::any_of(*segments, is_named)) {
        known_.since_checkpoint += segments->size();
        return builder_.OpenBlock(std::string(block.name), *std::move(segments));
      }
    }
    if (unopened == nullptr) return;
    // The whole block stands in for the segment. The finding keeps that out of checkpoints.
    unopened->pinned = true;
    ReportLostIndex(unopened->container);
  }

  // The objects whose manifests are listed and that nothing states. What a bucket shows of deleted
  // segments that are in a block by now is not among them: there may be millions.
  std::set<std::string> UnstatedNames() const {
    std::set<std::string> names;
    for (const ListedStore& store : stores_) {
      for (const std::string& name : store.described) {
        if (store.failure.ok() && !gatherer_.States(name)) names.insert(name);
      }
    }
    std::map<Archive, std::map<int64_t, int64_t>> blocks;  // first revisions by last ones
    for (const catalog::Object& object : builder_.inventory().objects) {
      if (names.empty()) break;
      if (!object.IsBlock() || !object.Available()) continue;
      blocks[{object.timeline, object.writer}][object.last_revision] = object.first_revision;
    }
    std::erase_if(names, [&](const std::string& name) {
      const std::optional<int64_t> revision = FirstRevisionOf(name);
      const std::optional<Place> place = Place::OfName(name);
      if (!revision.has_value() || !place.has_value()) return false;
      const std::map<int64_t, int64_t>& ranges = blocks[{place->timeline, place->writer}];
      const auto range = ranges.lower_bound(*revision);
      // A segment at the end of a block may reach beyond it.
      return range != ranges.end() && range->second <= *revision &&
             ranges.upper_bound(range->first) != ranges.end() &&
             ranges.upper_bound(range->first)->second == range->first + 1;
    });
    return names;
  }

  void AdoptManifests(const std::set<std::string>& unstated) {
    for (const ListedStore& store : stores_) {
      for (const std::string& name : unstated) {
        const std::string manifest = ManifestName(name);
        const std::optional<uint64_t> bytes = store.listing.BytesOf(manifest);
        if (bytes.has_value() && !gatherer_.States(name))
          store.store->ExpectObject(manifest, *bytes);
      }
    }
    std::vector<Manifest> manifests;
    std::set<std::string> warned;  // of one manifest in each folder
    for (const std::string& name : unstated) {
      if (gatherer_.States(name)) continue;  // by a block that was opened
      absl::StatusOr<Manifest> manifest = ManifestOf(name);
      if (manifest.ok()) {
        manifests.push_back(*std::move(manifest));
      } else if (!absl::IsNotFound(manifest.status()) &&
                 warned.insert(base::DirName(ManifestName(name))).second) {
        known_.warnings.push_back(fmt::format("{} is not used: its manifest is invalid: {}", name,
                                              base::Message(manifest.status())));
      }
    }
    // Segments before their roll-ups, and an object before its rewrapped successors.
    std::stable_sort(manifests.begin(), manifests.end(), [](const Manifest& a, const Manifest& b) {
      return std::tuple(a.object.level, a.object.former_names.size()) <
             std::tuple(b.object.level, b.object.former_names.size());
    });

    const std::set<catalog::Timeline> begun = KnownBeginnings();
    for (Manifest& manifest : manifests) {
      const catalog::Timeline timeline = manifest.object.timeline;
      if (!begun.contains(timeline)) known_.beginnings[timeline].Merge(manifest.timeline);
      adopted_.push_back(manifest.object.name);
      if (manifest.object.kind == catalog::Kind::kRollUp) {
        AdoptRollUp(std::move(manifest));
      } else {
        Adopt(std::move(manifest.object), manifest.at);
      }
    }
  }

  // The timelines of whose beginnings manifests have nothing to add.
  std::set<catalog::Timeline> KnownBeginnings() const {
    std::set<catalog::Timeline> begun;
    for (const auto& [folder, covered] : known_.checkpoint.logs) {
      if (const auto place = Place::OfName(folder + "/")) begun.insert(place->timeline);
    }
    return begun;
  }

  // A listing may lag, so a store that lists only the manifest is asked.
  std::set<std::string> StoresWith(const std::string& name) {
    std::set<std::string> having;
    const std::string manifest = ManifestName(name);
    for (ListedStore& store : stores_) {
      if (!store.failure.ok()) continue;
      absl::Status found = store.listing.Has(name) ? absl::OkStatus() : absl::NotFoundError("");
      if (!found.ok() && store.listing.Has(manifest)) {
        found = store.store->Stat(name, deadline_()).status();
      }
      if (found.ok()) having.insert(store.name);
      if (StoreFailed(found)) store.failure = found;
    }
    return having;
  }

  static Place PlaceOf(const catalog::Object& object) {
    return Place::OfName(object.name).value_or(Place());
  }

  void Adopt(catalog::Object object, Time at) {
    if (gatherer_.States(object.name)) return;
    ++known_.since_checkpoint;
    const Place place = PlaceOf(object);
    object.container_offset = 0;
    if (!object.IsBlock()) object.stores = StoresWith(object.name);
    if (object.former_names.empty() || !gatherer_.States(object.FirstName())) {
      if (!object.former_names.empty()) object.rewrapped = at;
      return gatherer_.Recover(place, at, Stored{std::move(object)});
    }
    gatherer_.Recover(place, at,
                      Rewrapped{.name = object.FirstName(),
                                .as = object.name,
                                .recipients = object.recipients,
                                .stored_bytes = object.stored_bytes,
                                .stored_sha256 = object.stored_sha256,
                                .stores = object.stores});
  }

  // Whether any segment of a block is stated or spoken of by itself.
  bool IsSingledOut(const catalog::Object& block) {
    if (!singled_out_.has_value()) {
      singled_out_.emplace();
      for (const std::string& name : gatherer_.Unknown()) singled_out_->Add(name);
      for (const catalog::Object& object : builder_.inventory().objects) {
        if (object.kind == catalog::Kind::kSegment && !object.IsBlock()) singled_out_->Add(object);
      }
    }
    return singled_out_->AnyIn(block);
  }

  void AdoptPart(catalog::Object part, Time at, catalog::Object* container) {
    container->parts.push_back({part.name, part.container_offset, part.stored_bytes});
    Adopt(std::move(part), at);
  }

  void AdoptRollUp(Manifest manifest) {
    catalog::Object& container = manifest.object;
    container.parts = std::move(manifest.roll_ups);
    std::optional<absl::StatusOr<std::vector<catalog::Object>>> index;
    for (catalog::Object& block : manifest.blocks) {
      std::optional<std::vector<catalog::Object>> segments;
      if (IsSingledOut(block)) {
        if (!index.has_value()) index = IndexOf(container.name);
        if (index->ok()) segments = Unfold(block, **index);
      }
      if (!segments.has_value()) segments = std::vector{std::move(block)};
      for (catalog::Object& part : *segments) AdoptPart(std::move(part), manifest.at, &container);
    }

    const Place place = PlaceOf(container);
    const std::string name = container.name;
    const std::set<std::string> having = StoresWith(name);
    container.stores = having;
    known_.unlogged.insert(name);
    gatherer_.Recover(place, manifest.at, Stored{std::move(container)});
    for (const ListedStore& store : stores_) {
      if (!having.contains(store.name) || !store.listing.Has(ManifestName(name))) continue;
      gatherer_.Recover(place, manifest.at, Reread{.name = name, .store = store.name});
    }
  }

  // States the parts of a logged roll-up whose own records are lost, or were never shipped.
  void Complete(catalog::Object* container) {
    // The listing may be stale, so unlisted sidecars are skipped only for a pruned roll-up.
    const std::string& name = container->name;
    if (gatherer_.WasPruned(name) && !IsListed(ManifestName(name)) && !IsListed(IndexName(name)))
      return;
    const Time at = container->last_seen.to;
    if (auto index = IndexOf(container->name); index.ok()) {
      for (catalog::Object& segment : *index) {
        // Where the old name is known, the roll-up's own record renames it.
        if (!gatherer_.States(segment.FirstName())) Adopt(std::move(segment), at);
      }
      return;
    }

    absl::StatusOr<Manifest> manifest = ManifestOf(container->name);
    if (!manifest.ok()) return;  // `verify` names both sidecars
    std::set<uint64_t> unknown;
    for (const catalog::Part& part : container->parts) {
      if (!gatherer_.States(part.name)) unknown.insert(part.offset);
    }
    for (catalog::Object& block : manifest->blocks) {
      const auto part = unknown.lower_bound(block.container_offset);
      if (part == unknown.end() || *part - block.container_offset >= block.stored_bytes) continue;
      AdoptPart(std::move(block), at, container);
    }
  }

  void MarkDescribedButMissing() {
    for (const std::string& name : adopted_) {
      for (const ListedStore& store : stores_) {
        const catalog::Object* const object = builder_.Find(name);
        if (object == nullptr || object->name != name || object->stores.contains(store.name))
          continue;
        if (!store.failure.ok() || !store.listing.Has(ManifestName(name))) continue;
        builder_.Apply({.fact = Damaged{.name = name, .store = store.name}}, object->timeline)
            .IgnoreError();  // the object is known
      }
    }
  }

  std::vector<ListedStore>& stores_;
  const NextDeadline& deadline_;
  Trust& trust_;
  Gatherer& gatherer_;
  InventoryBuilder& builder_;
  Catalog& known_;
  std::vector<std::string> adopted_;
  std::optional<SegmentStarts> singled_out_;
};

}  // namespace

Trust::Trust(const LoadOptions& options) : options_(options), keys_(options.trusted) {
  for (const vault::VerifyingKey& key : options.revoked) std::erase(keys_, key);
}

void Trust::Consider(const std::optional<vault::VerifyingKey>& key, const std::string& store,
                     const std::string& name) {
  if (!options_.trust_any_signer || !key.has_value()) return;
  if (std::ranges::count(keys_, *key) + std::ranges::count(options_.revoked, *key) > 0) return;
  keys_.push_back(*key);
  warnings_.push_back(
      fmt::format("store {}: {}: signed by key {}, trusted without verification: {}", store, name,
                  key->Id(), key->ToString()));
}

void RecoverObjects(std::vector<ListedStore>& stores, const NextDeadline& deadline, Trust& trust,
                    Gatherer& gatherer, Catalog* known) {
  Recovery(stores, deadline, trust, gatherer, *known).Run();
}

void AdoptDescribedCopies(const ListedStore& store, InventoryBuilder& builder) {
  if (!store.failure.ok()) return;
  for (const std::string& name : store.described) {
    const catalog::Object* const object = builder.Find(name);
    if (object == nullptr || object->name != name || object->pruned) continue;
    if (object->damaged.contains(store.name) || !store.listing.Has(name)) continue;
    // Neither can fail: the object is known.
    if (!object->stores.contains(store.name)) {
      builder.Apply({.fact = Copied{name, store.name}}, object->timeline).IgnoreError();
    }
    if (object->kind == catalog::Kind::kRollUp && !object->rolls.contains(store.name)) {
      const Time at = object->reread.value_or(object->last_seen.to);
      builder.Apply({.at = at, .fact = Reread{name, store.name}}, object->timeline).IgnoreError();
    }
  }
}

}  // namespace ledger
