#include "history/versions.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <utility>
#include <vector>

#include "base/status.h"
#include "catalog/coverage.h"
#include "catalog/timetable.h"
#include "catalog/windows.h"
#include "history/histories.h"
#include "history/records.h"
#include "history/timelines.h"
#include "kube/diff.h"
#include "kube/managers.h"
#include "text/escape.h"
#include "text/format.h"

namespace history {
namespace {

// Two writes within one second of the API server's clock reach the keeper at most so far apart.
constexpr base::Duration kSameSecondWithin = std::chrono::seconds(2);

// The snapshots after `revision` that the archive does not lead to, oldest first.
std::vector<const catalog::Object*> SnapshotsAfterGaps(const catalog::Parts& parts,
                                                       const std::vector<catalog::Range>& archived,
                                                       int64_t revision) {
  std::vector<const catalog::Object*> snapshots;
  for (const catalog::Object* snapshot : parts.fulls) {
    if (snapshot->last_revision <= revision) continue;
    if (!catalog::Covers(archived, {revision + 1, snapshot->last_revision})) {
      snapshots.push_back(snapshot);
    }
    revision = snapshot->last_revision;
  }
  return snapshots;
}

// nullptr if all have the key. Requires that none has it once one lacks it.
absl::StatusOr<const catalog::Object*> FirstSnapshotWithout(
    const Context& context, const Backups& backups,
    const std::vector<const catalog::Object*>& snapshots, const std::string& key) {
  RecordingFetcher fetcher(context, backups);
  const catalog::Object* found = nullptr;
  // The newest comes first, since most keys are still there.
  for (size_t begin = 0, end = snapshots.size(); begin < end;) {
    const size_t probe = found == nullptr ? end - 1 : (begin + end) / 2;
    bool present = false;
    RETURN_IF_ERROR(ForEachSnapshotRecord(context, fetcher, *snapshots[probe],
                                          [&](const changes::Event& event) {
                                            if (event.kv.key == key) present = !event.deleted;
                                          }));
    if (present) {
      begin = probe + 1;
    } else {
      end = probe;
      found = snapshots[probe];
    }
  }
  return found;
}

// A deletion at one of the `unknown` revisions.
HistoryEntry DeletionWithin(const std::vector<catalog::Range>& unknown, const Backups& backups,
                            const catalog::Timeline& timeline) {
  const catalog::Timetable times(backups.inventory(), timeline);
  return {
      .change = {.revision = unknown.back().last,
                 .seen = {times.Of(unknown.front().first).from, times.Of(unknown.back().last).to},
                 .deleted = true},
      .in_snapshot_only = true,
      .point_before = unknown.front().first - 1};
}

// Not concealed. Timelines that have the same value at the revision have the same version.
absl::StatusOr<nlohmann::json> ReadNamedVersion(const Context& context, const Backups& backups,
                                                ObjectReader& reader, const kube::ObjectKey& key,
                                                const VersionName& version) {
  ASSIGN_OR_RETURN(const auto timelines, TimelinesToRead(backups, version.timeline));
  const std::string etcd_key = reader.EtcdKey(key), name = text::Escape(kube::DisplayName(key));
  std::map<std::string, std::string> choices;  // by value
  for (const catalog::Timeline& timeline : timelines) {
    if (catalog::Timetable(backups.inventory(), timeline).newest_revision() < version.revision)
      continue;
    ASSIGN_OR_RETURN(restore::Histories histories,
                     LoadNewestHistories(context, backups,
                                         {.timeline = timeline,
                                          .keys = {etcd_key},
                                          .last_revision = version.revision,
                                          .values_max = 1},
                                         etcd_key));
    const std::vector<restore::Change>& versions = histories[etcd_key];
    if (versions.empty() || versions.back().revision != version.revision || versions.back().deleted)
      continue;
    choices.emplace(versions.back().value.value_or(""),
                    fmt::format("--timeline {} ({})", timeline.Name(),
                                text::TimeText(versions.back().seen.to)));
  }
  if (choices.size() == 1) return reader.Show(key, choices.begin()->first, version.revision);
  if (choices.empty()) {
    return Failure(kGap, fmt::format("the backups hold no version of {} that was written at "
                                     "revision {}; its history lists them",
                                     name, version.revision));
  }
  std::vector<std::string> flags;
  for (const auto& [value, flag] : choices) flags.push_back(flag);
  return Failure(kUnproven,
                 fmt::format("more than one timeline has a version of {} at revision {}: add {}",
                             name, version.revision, fmt::join(flags, " or ")));
}

}  // namespace

void SetAuthor(const restore::Change* previous, const nlohmann::json& before,
               const nlohmann::json& after, HistoryEntry* entry) {
  const restore::Change& change = entry->change;
  if (change.deleted) return;
  if (change.version == 1) {
    entry->manager = kube::ManagerOfChange(nullptr, after, /*close_in_time=*/false);
    return;
  }
  if (previous == nullptr || before.is_null()) return;
  // An object that was made again counts its versions anew.
  const bool same_object = change.create_revision == previous->create_revision;
  entry->skipped = change.version - 1 - (same_object ? previous->version : 0);
  // A write of managedFields alone names others than its author.
  if (entry->skipped > 0 || kube::Compare(before, after).empty()) return;
  entry->manager = kube::ManagerOfChange(
      before, after, std::chrono::abs(change.seen.to - previous->seen.to) <= kSameSecondWithin);
}

void AddDeletionBetweenSnapshots(const Context& context, const Backups& backups,
                                 const catalog::Timeline& timeline, HistoryResult* result) {
  if (result->entries.empty() || result->entries.back().change.deleted) return;
  const catalog::Parts parts = catalog::PartsOf(backups.inventory(), timeline);
  const std::vector<catalog::Range> archived = catalog::Archived(parts.segments);
  int64_t present = result->entries.back().change.revision;
  const absl::StatusOr<const catalog::Object*> lacking = FirstSnapshotWithout(
      context, backups, SnapshotsAfterGaps(parts, archived, present), result->key);
  if (!lacking.ok()) {
    return context.messages.Warn(fmt::format("it is unknown whether it was deleted since: {}",
                                             base::Message(lacking.status())));
  }
  if (*lacking == nullptr) return;

  for (const catalog::Object* snapshot : parts.fulls) {
    if (snapshot->last_revision >= (*lacking)->last_revision) break;
    present = std::max(present, snapshot->last_revision);
  }
  // The snapshot would have the tombstone of a deletion after its compaction.
  const int64_t compacted = (*lacking)->compact_revision;
  const std::vector<catalog::Range> unknown = catalog::Subtract(
      {{present + 1, compacted > present ? compacted : (*lacking)->last_revision}}, archived);
  if (unknown.empty()) return;
  result->entries.push_back(DeletionWithin(unknown, backups, timeline));
}

void AddDeletionsBeforeNamesakes(const Backups& backups, const catalog::Timeline& timeline,
                                 HistoryResult* result) {
  const std::vector<catalog::Range> archived =
      catalog::Archived(catalog::PartsOf(backups.inventory(), timeline).segments);
  std::vector<HistoryEntry>& entries = result->entries;
  for (size_t i = entries.size(); i-- > 1;) {
    const restore::Change &earlier = entries[i - 1].change, &later = entries[i].change;
    if (earlier.deleted || later.deleted || later.create_revision <= earlier.revision + 1) continue;
    const std::vector<catalog::Range> unknown =
        catalog::Subtract({{earlier.revision + 1, later.create_revision - 1}}, archived);
    if (unknown.empty()) continue;
    entries.insert(entries.begin() + static_cast<std::ptrdiff_t>(i),
                   DeletionWithin(unknown, backups, timeline));
  }
}

void SetPointsBefore(const catalog::Inventory& inventory, const catalog::Timeline& timeline,
                     HistoryResult* result) {
  const std::vector<catalog::Window> windows = catalog::FindWindows(inventory, timeline).windows;
  const HistoryEntry* previous = nullptr;
  for (HistoryEntry& entry : result->entries) {
    // The revisions that have the version before.
    const int64_t last = entry.point_before > 0 ? entry.point_before : entry.change.revision - 1;
    const int64_t first = previous == nullptr ? last : previous->change.revision;
    const bool has_one = (entry.change.deleted || entry.change.version > 1) &&
                         (previous == nullptr || !previous->change.deleted);
    entry.point_before = 0;
    for (const catalog::Window& window : windows) {
      if (has_one && window.first_revision <= last && window.last_revision >= first) {
        entry.point_before = std::min(last, window.last_revision);
      }
    }
    previous = &entry;
  }
}

absl::StatusOr<nlohmann::json> GetVersion(const Context& context, const Backups& backups,
                                          const kube::ObjectKey& key, const VersionName& version,
                                          const ObjectOptions& options) {
  ASSIGN_OR_RETURN(ObjectReader reader, ObjectReader::Open(context, backups, options));
  absl::StatusOr<nlohmann::json> object = ReadNamedVersion(context, backups, reader, key, version);
  nlohmann::json none;
  if (object.ok()) reader.Conceal(*object, none);
  return object;
}

absl::StatusOr<DiffResult> DiffVersions(const Context& context, const Backups& backups,
                                        const kube::ObjectKey& key, const VersionName& from,
                                        const VersionName& to, const ObjectOptions& options) {
  ASSIGN_OR_RETURN(ObjectReader reader, ObjectReader::Open(context, backups, options));
  ASSIGN_OR_RETURN(nlohmann::json before, ReadNamedVersion(context, backups, reader, key, from));
  ASSIGN_OR_RETURN(nlohmann::json after, ReadNamedVersion(context, backups, reader, key, to));
  reader.Conceal(before, after);
  return DiffResult{.from_revision = from.revision,
                    .to_revision = to.revision,
                    .differences = {{.change = "changed",
                                     .key = reader.EtcdKey(key),
                                     .revision = to.revision,
                                     .object = key,
                                     .summary = kube::Summary(kube::Compare(before, after)),
                                     .diff = kube::UnifiedDiff(before, after)}}};
}

}  // namespace history
