#include "ledger/sidecars.h"

#include <algorithm>
#include <deque>
#include <iterator>
#include <utility>

#include "base/status.h"
#include "ledger/locate.h"
#include "ledger/names.h"
#include "ledger/removal.h"

namespace ledger {
namespace {

absl::StatusOr<std::string> GetSidecar(stores::Store& store, const std::string& name,
                                       size_t bytes_max, const stores::Deadline& deadline) {
  absl::StatusOr<std::string> bytes = stores::GetBytes(store, name, bytes_max, deadline);
  if (absl::IsResourceExhausted(bytes.status())) return absl::DataLossError("it is too large");
  return bytes;
}

bool ByOffset(const catalog::Object& a, const catalog::Object& b) {
  return a.container_offset < b.container_offset;
}

// Sorts what a roll-up holds into its manifest, and returns the segments that are in no block yet.
std::vector<catalog::Object> SortParts(std::vector<catalog::Object> parts, Manifest* manifest) {
  std::vector<catalog::Object> segments;
  for (catalog::Object& part : parts) {
    if (part.kind == catalog::Kind::kRollUp) {
      manifest->roll_ups.push_back({part.name, part.container_offset, part.stored_bytes});
    } else {
      (part.IsBlock() ? manifest->blocks : segments).push_back(std::move(part));
    }
  }
  std::erase_if(segments, [&](const catalog::Object& segment) {
    return std::any_of(manifest->blocks.begin(), manifest->blocks.end(), [&](const auto& block) {
      return segment.container_offset - block.container_offset < block.stored_bytes;
    });
  });
  return segments;
}

}  // namespace

absl::StatusOr<Sidecars> DescribeRollUp(Manifest manifest, std::vector<catalog::Object> parts,
                                        ReadRange read, const vault::SigningKey& key) {
  const std::string& name = manifest.object.name;
  const std::vector<catalog::Object> segments = SortParts(std::move(parts), &manifest);
  ASSIGN_OR_RETURN(manifest.blocks, MakeBlocks(name, segments, read));
  Sidecars sidecars{.manifest = EncodeManifest(manifest, key)};
  if (!segments.empty()) {
    ASSIGN_OR_RETURN(sidecars.index, EncodeIndex(name, segments, key));
  }
  return sidecars;
}

absl::StatusOr<std::string> ReadFileRange(const base::File& file, uint64_t offset, uint64_t bytes) {
  std::string range(bytes, '\0');
  ASSIGN_OR_RETURN(const size_t n, file.ReadAt(offset, range.data(), range.size()));
  range.resize(n);
  return range;
}

absl::Status PutOver(stores::Store& store, const std::string& name, std::string_view bytes,
                     const stores::Deadline& deadline) {
  const stores::BytesContent content(bytes);
  absl::Status put = store.Put(name, content, deadline);
  if (absl::IsAlreadyExists(put) && bytes.size() <= stores::kReplaceBytesMax) {
    put = store.Replace(name, bytes, deadline);
  } else if (absl::IsAlreadyExists(put)) {
    put = Remove(store, name, evidence::Rewritten{content}, deadline);
  }
  RETURN_IF_ERROR(put);

  return stores::ConfirmWritten(store, name, bytes.size(), deadline);
}

absl::Status PutSidecars(stores::Store& store, std::string_view object, const Sidecars& sidecars,
                         const stores::Deadline& deadline) {
  if (!sidecars.index.empty()) {
    RETURN_IF_ERROR(PutOver(store, IndexName(object), sidecars.index, deadline));
  }
  return PutOver(store, ManifestName(object), sidecars.manifest, deadline);
}

absl::StatusOr<Manifest> ReadManifest(stores::Store& store, const catalog::Object& object,
                                      const std::vector<vault::VerifyingKey>& trusted,
                                      const stores::Deadline& deadline) {
  ASSIGN_OR_RETURN(const std::string bytes,
                   GetSidecar(store, ManifestName(object.name), kManifestBytesMax, deadline));
  absl::StatusOr<Manifest> manifest = DecodeManifest(object.name, bytes, trusted);
  if (!manifest.ok()) return absl::DataLossError(manifest.status().message());
  if (manifest->object.stored_sha256 == object.stored_sha256) return manifest;
  return absl::DataLossError("it describes other bytes than the log does");
}

absl::StatusOr<std::vector<catalog::Object>> ReadIndex(
    stores::Store& store, const std::string& roll_up,
    const std::vector<vault::VerifyingKey>& trusted, const stores::Deadline& deadline) {
  ASSIGN_OR_RETURN(const std::string bytes,
                   GetSidecar(store, IndexName(roll_up), kPackedBytesMax, deadline));
  auto segments = DecodeIndex(roll_up, bytes, trusted);
  if (!segments.ok()) return absl::DataLossError(segments.status().message());
  return segments;
}

bool NeedsManifest(const catalog::Object& object, const std::string& store) {
  if (object.pruned || !object.stores.contains(store)) return false;
  const bool held = object.held.contains(store);
  if (object.kind == catalog::Kind::kRollUp) return held || object.rolls.contains(store);
  return !held && !object.IsBlock();
}

absl::Status OpenBlocks(const std::vector<ReadableStore>& stores, const NextDeadline& deadline,
                        absl::FunctionRef<bool(const catalog::Object&)> wanted, Catalog* known) {
  absl::Status failure;
  std::string indexed;  // the roll-up whose index is at hand; its blocks are listed together
  absl::StatusOr<std::vector<catalog::Object>> index = absl::NotFoundError("no store has it");
  std::deque<catalog::Object> objects;
  for (catalog::Object& object : known->inventory.objects) {
    std::optional<std::vector<catalog::Object>> segments;
    if (object.IsBlock() && !object.pruned && wanted(object)) {
      if (std::exchange(indexed, *object.container) != *object.container) {
        for (const ReadableStore& store : stores) {
          index = ReadIndex(*store.store, indexed, known->trusted, deadline());
          if (index.ok()) break;
        }
      }
      if (index.ok()) segments = Unfold(object, *index);
      if (!segments.has_value()) {
        failure.Update(base::MakeStatus(
            absl::StatusCode::kDataLoss, "{}: {}; `repair` rebuilds it", IndexName(indexed),
            index.ok() ? "it does not fit the roll-up" : base::Message(index.status())));
      }
    }
    if (segments.has_value()) {
      std::move(segments->begin(), segments->end(), std::back_inserter(objects));
    } else {
      objects.push_back(std::move(object));
    }
  }
  known->inventory.objects = std::move(objects);
  return failure;
}

SidecarWriter::SidecarWriter(const Catalog& known, const std::vector<ReadableStore>& stores,
                             const vault::SigningKey& key, NextDeadline deadline, ScanBlock scan)
    : known_(known),
      stores_(stores),
      key_(key),
      deadline_(std::move(deadline)),
      scan_(std::move(scan)),
      trusted_(known.trusted) {
  trusted_.push_back(key.verifying_key());
  for (const catalog::Object& object : known.inventory.objects) {
    if (!object.container.empty()) parts_[*object.container].push_back(&object);
  }
  for (auto& [name, parts] : parts_) {
    std::stable_sort(parts.begin(), parts.end(),
                     [](const auto* a, const auto* b) { return ByOffset(*a, *b); });
  }
}

const std::vector<const catalog::Object*>& SidecarWriter::PartsOf(
    const catalog::Object& roll_up) const {
  static const std::vector<const catalog::Object*> none;
  const auto found = parts_.find(roll_up.name);
  return found == parts_.end() ? none : found->second;
}

bool SidecarWriter::NeedsIndex(const catalog::Object& object) const {
  const std::vector<const catalog::Object*>& parts = PartsOf(object);
  return std::any_of(parts.begin(), parts.end(),
                     [](const auto* part) { return part->kind == catalog::Kind::kSegment; });
}

absl::StatusOr<Manifest> SidecarWriter::ManifestFor(const catalog::Object& object,
                                                    const ReadableStore& store) {
  Manifest manifest{.object = object,
                    .timeline = known_.BeginningOf(object.timeline),
                    .at = object.rewrapped.value_or(object.reread.value_or(object.last_seen.to))};
  if (object.kind != catalog::Kind::kRollUp) return manifest;
  for (const ReadableStore& other : stores_) {
    auto found = ReadManifest(*other.store, object, trusted_, deadline_());
    if (found.ok()) return found;
  }

  std::vector<catalog::Object> parts;
  for (const catalog::Object* part : PartsOf(object)) parts.push_back(*part);
  const std::vector<catalog::Object> segments = SortParts(std::move(parts), &manifest);
  const catalog::Extent extent = object.In(store.name);
  const auto read = [&](uint64_t offset, uint64_t bytes) -> absl::StatusOr<std::string> {
    std::string range;
    vault::StringSink sink(&range, bytes);
    const absl::Status got =
        store.store->Get(extent.name, extent.offset + offset, bytes, sink, deadline_());
    if (!got.ok() && !IsDamage(got)) return got;
    return range;
  };
  ASSIGN_OR_RETURN(std::vector<catalog::Object> blocks, MakeBlocks(object.name, segments, read));
  std::move(blocks.begin(), blocks.end(), std::back_inserter(manifest.blocks));
  std::sort(manifest.blocks.begin(), manifest.blocks.end(), ByOffset);
  return manifest;
}

absl::StatusOr<std::vector<catalog::Object>> SidecarWriter::IndexFor(
    const catalog::Object& roll_up) {
  for (const ReadableStore& other : stores_) {
    auto found = ReadIndex(*other.store, roll_up.name, trusted_, deadline_());
    if (found.ok()) return found;
  }

  Manifest listed;
  std::vector<catalog::Object> parts;
  for (const catalog::Object* part : PartsOf(roll_up)) parts.push_back(*part);
  std::vector<catalog::Object> segments = SortParts(std::move(parts), &listed);
  if (!listed.blocks.empty() && !scan_) {
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "{} is intact in no store: `repair` rebuilds it, given an identity",
                            IndexName(roll_up.name));
  }
  for (const catalog::Object& block : listed.blocks) {
    ASSIGN_OR_RETURN(std::vector<catalog::Object> scanned, scan_(block));
    std::move(scanned.begin(), scanned.end(), std::back_inserter(segments));
  }
  std::sort(segments.begin(), segments.end(), ByOffset);
  return segments;
}

absl::Status SidecarWriter::Ensure(const catalog::Object& object, const ReadableStore& store) {
  // The manifest is what a restore needs, so it is written also where the index cannot be.
  absl::Status indexed = NeedsIndex(object) ? EnsureIndex(object, store) : absl::OkStatus();
  absl::Status described = ReadManifest(*store.store, object, trusted_, deadline_()).status();
  if (IsDamage(described)) {
    ASSIGN_OR_RETURN(const Manifest made, ManifestFor(object, store));
    RETURN_IF_ERROR(
        PutOver(*store.store, ManifestName(object.name), EncodeManifest(made, key_), deadline_()));
    ++written_;
    described = ReadManifest(*store.store, object, trusted_, deadline_()).status();
  }
  RETURN_IF_ERROR(described);
  return indexed;
}

absl::Status SidecarWriter::EnsureIndex(const catalog::Object& object, const ReadableStore& store) {
  absl::Status indexed = ReadIndex(*store.store, object.name, trusted_, deadline_()).status();
  if (!IsDamage(indexed)) return indexed;
  ASSIGN_OR_RETURN(const std::vector<catalog::Object> segments, IndexFor(object));
  ASSIGN_OR_RETURN(const std::string bytes, EncodeIndex(object.name, segments, key_));
  RETURN_IF_ERROR(PutOver(*store.store, IndexName(object.name), bytes, deadline_()));
  ++written_;
  return ReadIndex(*store.store, object.name, trusted_, deadline_()).status();
}

absl::Status SidecarWriter::EnsureNested(const catalog::Object& roll_up,
                                         const ReadableStore& store) {
  for (const catalog::Object* part : PartsOf(roll_up)) {
    if (part->level > 0 && part->level < roll_up.level) RETURN_IF_ERROR(EnsureNested(*part, store));
  }
  return Ensure(roll_up, store);
}

absl::Status SidecarWriter::EnsureAllIn(const ReadableStore& store, bool check,
                                        std::vector<BadCopy>* failed) {
  Listing listing;
  RETURN_IF_ERROR(ListAll(*store.store, known_.inventory.cluster + "/", deadline_,
                          [&](const stores::ObjectInfo& object) { listing.Add(object); }));
  for (const catalog::Object& object : known_.inventory.objects) {
    if (!NeedsManifest(object, store.name) || !listing.Has(object.In(store.name).name)) continue;
    const bool listed = listing.Has(ManifestName(object.name)) &&
                        (!NeedsIndex(object) || listing.Has(IndexName(object.name)));
    if (listed && !check) continue;
    absl::Status status = Ensure(object, store);
    if (absl::IsUnavailable(status) || absl::IsCancelled(status) ||
        absl::IsDeadlineExceeded(status) || absl::IsResourceExhausted(status)) {
      return status;
    }
    if (!status.ok()) failed->push_back({object.name, store.name, std::move(status)});
  }
  return absl::OkStatus();
}

std::vector<BadCopy> SidecarWriter::EnsureAll(bool check) {
  std::vector<BadCopy> failed;
  for (const ReadableStore& store : stores_) {
    absl::Status status = EnsureAllIn(store, check, &failed);
    if (!status.ok())
      failed.push_back({known_.inventory.cluster + "/", store.name, std::move(status)});
  }
  return failed;
}

}  // namespace ledger
