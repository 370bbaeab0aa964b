#include "ledger/compact.h"

#include <algorithm>
#include <map>
#include <optional>
#include <unordered_map>
#include <unordered_set>
#include <utility>

#include "base/sha256.h"
#include "base/status.h"
#include "ledger/checkpoint.h"
#include "ledger/locate.h"
#include "ledger/manifest.h"
#include "ledger/names.h"
#include "ledger/removal.h"
#include "ledger/repair.h"
#include "ledger/sidecars.h"

namespace ledger {
namespace {

constexpr uint64_t kCheckpointRecordsMin = 1024;
constexpr base::Duration kRetiredAfter = std::chrono::hours(1);
constexpr size_t kRetiredAtOnceMin = 4;
constexpr size_t kRetiredRememberedMax = 1000;
constexpr base::Duration kOtherKeepersPruneWithin = std::chrono::hours(24 * 7);

absl::Status CheckSeesAll(const Catalog& known) {
  if (!known.unreadable.empty()) {
    const auto& [store, why] = known.unreadable.front();
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition, "store {} cannot be read: {}",
                            store, base::Message(why));
  }
  if (known.findings.empty()) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                          "a log is damaged: {}; see `verify`", known.findings.front().Text());
}

std::set<std::string> LogsToRetire(const Compaction& compaction, const Catalog& known,
                                   size_t count_min) {
  std::set<std::string> folders;
  for (const StoredLog& log : known.stored_logs) {
    const auto at = known.last_signed.find(log.place.writer);
    if (!log.alone || at == known.last_signed.end()) continue;
    if (compaction.clock.Wall() - at->second > kRetiredAfter) folders.insert(log.place.Folder());
  }
  const auto keeps_no_versions = [&](const ReadableStore& store) {
    const auto described = store.store->Describe(compaction.deadline());
    return described.ok() && described->versioning == false;
  };
  if (folders.size() < count_min || !std::ranges::all_of(compaction.stores, keeps_no_versions))
    return {};
  return folders;
}

// Only a log that the parent covers whole is retired, so that the loss of one checkpoint loses
// nothing.
void RetireLogs(const Compaction& compaction, Catalog* known) {
  const std::set<std::string> folders = LogsToRetire(compaction, *known, 1);
  Checkpoint& parent = known->checkpoint;
  // The deletion of the oldest ones is complete once no store has any of them.
  if (known->retired_objects.empty() && parent.retired.size() > kRetiredRememberedMax) {
    parent.retired.erase(parent.retired.begin(), parent.retired.end() - kRetiredRememberedMax);
  }
  std::erase_if(known->stored_logs, [&](const StoredLog& log) {
    const std::string folder = log.place.Folder();
    std::erase(parent.retired, folder);
    const auto covered = parent.logs.find(folder);
    const bool retires = folders.contains(folder) && covered != parent.logs.end() &&
                         covered->second.end.seq == log.end.seq;
    if (retires) parent.retired.push_back(folder);
    return retires;
  });
}

// Takes out of a catalog what a checkpoint need not have.
class Shrinker {
 public:
  Shrinker(const Compaction& compaction, Catalog& known)
      : compaction_(compaction), known_(known), inventory_(known.inventory) {}

  absl::Status Run() {
    for (const ReadableStore& store : compaction_.stores) {
      Listing& listing = listings_[store.name];
      RETURN_IF_ERROR(ListAll(*store.store, inventory_.cluster + "/", compaction_.deadline,
                              [&](const stores::ObjectInfo& object) { listing.Add(object); }));
    }
    std::map<std::string_view, std::vector<const catalog::Object*>> segments;  // by roll-up
    for (catalog::Object& object : inventory_.objects) {
      if (object.pruned && !IsListed(object) && !AwaitsOtherKeeper(object)) Forget(object);
      if (IsDescribedEverywhere(object)) object.has_manifest = true;
      if (MayFold(object)) segments[*object.container].push_back(&object);
    }
    for (const catalog::Object& object : inventory_.objects) {
      const auto parts = segments.find(object.name);
      if (parts != segments.end()) RETURN_IF_ERROR(FoldRollUp(object, std::move(parts->second)));
    }
    Rebuild();
    ForgetWitnesses();
    return absl::OkStatus();
  }

 private:
  // Under any of its names, or its sidecars.
  bool IsListed(const catalog::Object& object) const {
    const auto listed = [&](const std::string& name) {
      return std::any_of(listings_.begin(), listings_.end(), [&](const auto& store) {
        const Listing& listing = store.second;
        return listing.Has(name) || listing.Has(ManifestName(name)) || listing.Has(IndexName(name));
      });
    };
    return listed(object.name) || std::ranges::any_of(object.former_names, listed);
  }

  // Another keeper deletes it from its own disk only while the catalog calls it pruned.
  bool AwaitsOtherKeeper(const catalog::Object& object) const {
    const auto is_own = [&](const std::string& store) { return listings_.contains(store); };
    return !std::all_of(object.stores.begin(), object.stores.end(), is_own) &&
           compaction_.clock.Wall() - object.pruned_at < kOtherKeepersPruneWithin;
  }

  bool IsDescribedEverywhere(const catalog::Object& object) const {
    return !object.has_manifest && !object.IsBlock() &&
           std::all_of(listings_.begin(), listings_.end(), [&](const auto& store) {
             return store.second.Has(ManifestName(object.name));
           });
  }

  bool MayFold(const catalog::Object& object) const {
    return object.kind == catalog::Kind::kSegment && !object.IsBlock() && !object.pruned &&
           !object.held.empty() && !object.container.empty() &&
           !inventory_.decided.contains(object.FirstName()) && !IsListed(object);
  }

  void Forget(const catalog::Object& object) {
    dropped_.insert(&object);
    int64_t& up_to = inventory_.pruned_up_to[object.timeline];
    up_to = std::max(up_to, object.last_revision);
    // Else the next snapshot would be taken for the timeline's first, and judged anew.
    if (object.kind == catalog::Kind::kFull) known_.beginnings[object.timeline].blind = false;
  }

  // A witness may be recorded while its segments are still on their way, so it stays until
  // retention has passed it.
  void ForgetWitnesses() {
    std::erase_if(inventory_.witnesses, [&](const auto& entry) {
      const catalog::Witness& witness = entry.second;
      const auto pruned = inventory_.pruned_up_to.find(witness.timeline);
      const auto needs_it = [&](const catalog::Object& o) {
        return o.run == witness.run && inventory_.Witnessed(o.run, o.first_revision) != 0;
      };
      return pruned != inventory_.pruned_up_to.end() && pruned->second > witness.first_revision &&
             std::ranges::none_of(inventory_.objects, needs_it);
    });
  }

  // The blocks of a roll-up, if every store that has it has an intact manifest and index.
  absl::StatusOr<std::vector<catalog::Object>> ProvenBlocks(const catalog::Object& roll_up) const {
    std::vector<catalog::Object> blocks;
    bool first = true;
    for (const ReadableStore& store : compaction_.stores) {
      const bool has = roll_up.stores.contains(store.name);
      if (!has && !listings_.at(store.name).Has(ManifestName(roll_up.name))) continue;
      const auto manifest =
          ReadManifest(*store.store, roll_up, known_.trusted, compaction_.deadline());
      const auto index = manifest.ok() ? ReadIndex(*store.store, roll_up.name, known_.trusted,
                                                   compaction_.deadline())
                                       : manifest.status();
      if (StoreFailed(index.status())) return index.status();
      if (!index.ok() && has) return std::vector<catalog::Object>();
      if (!index.ok()) continue;
      if (std::exchange(first, false)) blocks = manifest->blocks;
      std::erase_if(blocks, [&](const auto& block) { return !Unfold(block, *index).has_value(); });
    }
    return blocks;
  }

  absl::Status FoldRollUp(const catalog::Object& roll_up,
                          std::vector<const catalog::Object*> segments) {
    std::sort(segments.begin(), segments.end(), [](const auto* a, const auto* b) {
      return a->container_offset < b->container_offset;
    });
    ASSIGN_OR_RETURN(const std::vector<catalog::Object> blocks, ProvenBlocks(roll_up));
    for (const catalog::Object& block : blocks) {
      std::optional<catalog::Object> folded = Fold(block, segments);
      if (!folded.has_value()) continue;
      auto segment = std::partition_point(segments.begin(), segments.end(), [&](const auto* one) {
        return one->container_offset < block.container_offset;
      });
      blocks_[*segment] = *std::move(folded);
      for (uint32_t i = 1; i < block.segments; ++i) dropped_.insert(*++segment);
    }
    return absl::OkStatus();
  }

  void Rebuild() {
    // A checkpoint has each first name once. A pruned predecessor must not take a backup's place.
    std::unordered_map<std::string, const catalog::Object*> pruned;
    for (const catalog::Object& object : inventory_.objects) {
      if (object.pruned) {
        if (!dropped_.contains(&object)) pruned.emplace(object.FirstName(), &object);
      } else if (const auto earlier = pruned.find(object.FirstName()); earlier != pruned.end()) {
        dropped_.insert(earlier->second);
      }
    }

    std::deque<catalog::Object> objects;
    std::unordered_set<std::string> names;
    for (catalog::Object& object : inventory_.objects) {
      if (dropped_.contains(&object)) continue;
      const auto block = blocks_.find(&object);
      catalog::Object& kept = block == blocks_.end() ? object : block->second;
      if (names.insert(kept.FirstName()).second) objects.push_back(std::move(kept));
    }
    inventory_.objects = std::move(objects);
    std::erase_if(known_.decisions, [&](const Decision& one) { return !names.contains(one.name); });
  }

  const Compaction& compaction_;
  Catalog& known_;
  catalog::Inventory& inventory_;
  std::map<std::string, Listing> listings_;  // by store
  std::unordered_set<const catalog::Object*> dropped_;
  std::unordered_map<const catalog::Object*, catalog::Object> blocks_;  // by their first segments
};

// A chunk that cannot be verified stays: it is evidence, or needs a key that is not trusted here.
absl::StatusOr<bool> IsIntactChunk(const Compaction& compaction, stores::Store& store,
                                   const Catalog& known, const Place& place,
                                   const SeqRange& range) {
  const auto bytes =
      stores::GetBytes(store, ChunkName(place, range), kChunkBytesMax, compaction.deadline());
  if (StoreFailed(bytes.status())) return bytes.status();
  return bytes.ok() && DecodeChunk(place, *bytes, range, {}, known.trusted).ok();
}

absl::StatusOr<uint64_t> CollectIn(const Compaction& compaction, size_t number,
                                   const Catalog& known, const std::set<std::string>& writers) {
  const ReadableStore& store = compaction.stores[number];
  std::vector<std::pair<const Place*, SeqRange>> chunks;
  for (const StoredLog& log : known.stored_logs) {
    const auto copy = log.copies.find(store.name);
    if (copy == log.copies.end() || !writers.contains(log.place.writer)) continue;
    const uint64_t collectable = CollectableSeq(known, log.place);
    for (const SeqRange& range : copy->second.skipped) {
      if (range.last <= collectable) chunks.emplace_back(&log.place, range);
    }
  }

  std::vector<std::string> old;
  if (const auto retired = known.retired_objects.find(store.name);
      retired != known.retired_objects.end()) {
    // Heads first: an earlier release then has a finding, and does not act on part of a log.
    old.assign(retired->second.rbegin(), retired->second.rend());
  }
  int current = 0;
  const Checkpoint& newest = known.checkpoint;
  RETURN_IF_ERROR(ListAll(*store.store, CheckpointsFolder(known.inventory.cluster),
                          compaction.deadline, [&](const stores::ObjectInfo& object) {
                            const std::optional<uint64_t> generation = GenerationOf(object.name);
                            if (generation && generation < GenerationOf(newest.parent)) {
                              old.push_back(object.name);
                            }
                            current += object.name == newest.name || object.name == newest.parent;
                          }));
  if (chunks.empty() && old.empty() && current == (newest.parent.empty() ? 1 : 2)) return 0;
  const absl::Status copied =
      CopyCheckpoints(compaction.clock, compaction.stores, known, store).status();
  // Without the parent nothing goes, until the next checkpoint is written.
  if (absl::IsNotFound(copied)) return 0;
  RETURN_IF_ERROR(copied);

  for (const auto& [place, range] : chunks) {
    ASSIGN_OR_RETURN(const bool intact,
                     IsIntactChunk(compaction, *store.store, known, *place, range));
    if (intact) old.push_back(ChunkName(*place, range));
  }
  for (const std::string& name : old) {
    RETURN_IF_ERROR(Remove(*compaction.pruning[number].store, name, evidence::Checkpointed{known},
                           compaction.deadline()));
  }
  return old.size();
}

}  // namespace

bool CheckpointIsDue(const Catalog& known) {
  // A keeper of format 2 could write one that leaves out the records that it cannot read. None of
  // its checkpoints outranks one of this format.
  const auto has_snapshot = [&](bool with_digest) {
    return std::ranges::any_of(known.inventory.objects, [&](const catalog::Object& o) {
      return o.kind == catalog::Kind::kFull && (o.state != 0) == with_digest;
    });
  };
  const bool may_be_outranked =
      GenerationOf(known.checkpoint.name) < GenerationOf(CheckpointName("any", 1, "any", {}));
  if (may_be_outranked && has_snapshot(false) && has_snapshot(true)) return true;
  return known.since_checkpoint >=
         std::max<uint64_t>(kCheckpointRecordsMin, known.checkpoint.objects / 4);
}

bool RetirementIsDue(const Compaction& compaction, const Catalog& known) {
  return !LogsToRetire(compaction, known, kRetiredAtOnceMin).empty();
}

absl::StatusOr<std::string> WriteCheckpoint(const Compaction& compaction, Catalog known,
                                            const std::string& writer,
                                            const vault::SigningKey& key) {
  RETURN_IF_ERROR(CheckSeesAll(known));
  const std::string cluster = known.inventory.cluster;
  for (const ReadableStore& store : compaction.pruning) {
    RETURN_IF_ERROR(base::Annotate(
        stores::ProbeDelete(*store.store, CheckpointsFolder(cluster), compaction.deadline()),
        "store " + store.name));
  }
  known.trusted.push_back(key.verifying_key());
  RETURN_IF_ERROR(Shrinker(compaction, known).Run());
  RetireLogs(compaction, &known);

  std::string name = CheckpointName(cluster, GenerationOf(known.checkpoint.name).value_or(0) + 1,
                                    writer, compaction.clock.Wall());
  ASSIGN_OR_RETURN(const std::string bytes, EncodeCheckpoint(name, known, key));
  known.inventory = {};
  RETURN_IF_ERROR(base::Annotate(DecodeCheckpoint(name, bytes, known.trusted).status(),
                                 "refusing to write an unreadable checkpoint"));

  const stores::BytesContent content(bytes);
  for (const ReadableStore& store : compaction.stores) {
    absl::Status put = store.store->Put(name, content, compaction.deadline());
    if (put.ok()) {
      put = stores::VerifyObject(*store.store, name, bytes.size(), content.sha256(),
                                 compaction.deadline());
    }
    RETURN_IF_ERROR(base::Annotate(put, "store " + store.name));
  }
  return name;
}

Fact Announcement(const std::string& checkpoint) {
  return Annotated{.name = checkpoint, .note = "checkpoint"};
}

uint64_t CollectableSeq(const Catalog& known, const Place& log) {
  const auto covered = known.checkpoint.logs.find(log.Folder());
  if (covered == known.checkpoint.logs.end() || covered->second.parent_seq == 0) return 0;
  // The last record stays: by it a writer proves that it continues the log.
  return covered->second.parent_seq - 1;
}

absl::StatusOr<uint64_t> Collect(const Compaction& compaction, const Catalog& known,
                                 const std::set<std::string>& writers) {
  if (known.checkpoint.name.empty()) return 0;
  RETURN_IF_ERROR(CheckSeesAll(known));
  uint64_t deleted = 0;
  for (size_t store = 0; store < compaction.stores.size(); ++store) {
    const absl::StatusOr<uint64_t> count = CollectIn(compaction, store, known, writers);
    RETURN_IF_ERROR(base::Annotate(count.status(), "store " + compaction.stores[store].name));
    deleted += *count;
  }
  return deleted;
}

}  // namespace ledger
