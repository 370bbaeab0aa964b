#include "history/opening.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <tuple>
#include <utility>

#include "base/status.h"
#include "catalog/recordings.h"
#include "catalog/timetable.h"
#include "history/histories.h"
#include "history/records.h"
#include "history/timelines.h"
#include "restore/history_reader.h"

namespace history {
namespace {

constexpr size_t kOpeningBytesMax = size_t{256} << 20;
// The first one that a write can have.
constexpr int64_t kFirstWriteRevision = 2;

using VersionIdentity = std::tuple<int64_t, int64_t, int64_t, uint64_t>;
VersionIdentity IdentityOf(const restore::Change& change) {
  return {change.revision, change.create_revision, change.version, change.value_hash};
}

// Adds at least the key's versions within `revisions`.
absl::Status AddVersionsWithin(const Context& context, const Backups& backups,
                               const catalog::Timeline& timeline, const std::string& key,
                               const catalog::Range& revisions, std::set<VersionIdentity>* had) {
  restore::HistoryQuery query{
      .timeline = timeline, .keys = {key}, .last_revision = revisions.last, .values_max = 1};
  for (; query.last_revision >= revisions.first; query.values_max *= 16) {
    ASSIGN_OR_RETURN(restore::Histories read, LoadNewestHistories(context, backups, query, key));
    const std::vector<restore::Change>& versions = read[key];
    for (const restore::Change& version : versions) had->insert(IdentityOf(version));
    if (versions.size() < query.values_max) break;
    query.last_revision = versions.front().revision - 1;
  }
  return absl::OkStatus();
}

// The newest revision up to `top` at which the snapshot is known to have the state of `earlier`.
// 0: there is none.
int64_t NewestSharedState(restore::HistoryReader& reader, const catalog::Recording& snapshot,
                          const catalog::Timeline& earlier, int64_t top) {
  const std::vector<catalog::Recording>& recordings = reader.Listed(earlier).recordings();
  if (recordings.empty()) return 0;
  const auto is_shared = [&](int64_t revision) {
    // Runs are listed last, and cost less to ask than snapshots.
    for (auto one = recordings.rbegin(); one != recordings.rend(); ++one) {
      const uint64_t state = one->Holds(revision) ? reader.At(*one, revision) : 0;
      if (state != 0) return state == reader.At(snapshot, revision);
    }
    return false;
  };
  int64_t oldest = top + 1, newest = 0;
  for (const catalog::Recording& one : recordings) {
    oldest = std::min(oldest, one.Oldest());
    newest = std::max(newest, one.last);
  }
  int64_t shared = 0;
  top = std::min(top, newest);
  for (int64_t low = std::max(oldest, snapshot.Oldest()); low <= top;) {
    const int64_t middle = top - (top - low) / 2;
    if (is_shared(middle)) {
      shared = middle;
      low = middle + 1;
    } else {
      top = middle - 1;
    }
  }
  return shared;
}

}  // namespace

int64_t DropTakenOver(const Context& context, const Backups& backups,
                      const catalog::Timeline& timeline, const std::string& key,
                      std::vector<restore::Change>* versions) {
  const catalog::Parts parts = catalog::PartsOf(backups.inventory(), timeline);
  if (parts.fulls.empty()) return 0;
  const auto end = std::ranges::upper_bound(*versions, parts.fulls.front()->last_revision, {},
                                            &restore::Change::revision);
  if (end == versions->begin()) return 0;

  const catalog::Range revisions{versions->front().revision, std::prev(end)->revision};
  std::set<VersionIdentity> had;
  const auto is_shared = [&](const restore::Change& one) { return had.contains(IdentityOf(one)); };
  const std::vector<catalog::Timeline> earlier = TimelinesBefore(backups, timeline);
  for (auto one = earlier.rbegin(); one != earlier.rend(); ++one) {
    const absl::Status read = AddVersionsWithin(context, backups, *one, key, revisions, &had);
    if (!read.ok()) {
      context.messages.Warn(fmt::format("versions from timeline {} may be listed as later ones: {}",
                                        one->Name(), base::Message(read)));
    }
    if (std::all_of(versions->begin(), end, is_shared)) break;
  }
  const auto first = std::find_if(versions->begin(), end, is_shared);
  if (first == end) return 0;
  return versions->erase(first, std::prev(std::find_if_not(first, end, is_shared)))->revision;
}

absl::StatusOr<Opening> ReadOpening(const Context& context, const Backups& backups,
                                    repository::Fetcher& fetcher, const catalog::Timeline& timeline,
                                    WantsChanges wanted) {
  const catalog::Inventory& inventory = backups.inventory();
  const std::vector<catalog::Timeline> earlier = TimelinesBefore(backups, timeline);
  const catalog::Parts parts = catalog::PartsOf(inventory, timeline);
  Opening opening;
  if (earlier.empty() || parts.fulls.empty()) return opening;
  const catalog::Object& snapshot = *parts.fulls.front();
  const int64_t unarchived =
      parts.segments.empty() ? snapshot.last_revision : parts.segments.front()->first_revision - 1;
  const int64_t last = std::min(snapshot.last_revision, unarchived);
  const catalog::Timetable times(inventory, timeline);
  const catalog::Time from = BreakBetween(inventory, earlier.back(), timeline).before.time;
  const auto add_gap = [&](const catalog::Range& revisions, const char* why) {
    const catalog::Seen seen{std::max(from, times.Of(revisions.first).from),
                             times.Of(revisions.last).to};
    if (revisions.first > revisions.last || !wanted(revisions, seen.from, seen.to)) return;
    opening.gaps.push_back({revisions.first, revisions.last, seen.from, seen.to, false, why});
  };
  add_gap({last + 1, unarchived}, "not in the archive");
  const catalog::Time to = times.Of(last).to;
  if (last < kFirstWriteRevision || !wanted({kFirstWriteRevision, last}, from, to)) return opening;

  restore::HistoryReader reader(backups, fetcher);
  const catalog::Recording own{{&snapshot}, snapshot.last_revision, snapshot.last_revision};
  int64_t shared = 0, newest_earlier = 0;
  for (const catalog::Timeline& one : earlier) {
    shared = std::max(shared, NewestSharedState(reader, own, one, last));
    newest_earlier = std::max(newest_earlier, catalog::Timetable(inventory, one).newest_revision());
  }
  if (shared == last) return opening;

  // A restore raises the revision without a write, so there only a key shows that there were any.
  const int64_t compacted = std::min(snapshot.compact_revision, last);
  int64_t first_compacted =
      shared == 0 && compacted <= newest_earlier ? kFirstWriteRevision : last + 1;
  int64_t first_dropped = last + 1;
  size_t bytes = 0;
  const auto add = [&](changes::Event event) {
    if (event.revision <= compacted && event.revision > newest_earlier)
      first_compacted = std::min(first_compacted, event.revision);
    if (event.revision <= std::max(shared, compacted) || event.revision >= first_dropped) return;
    bytes += sizeof event + event.kv.key.size() + event.kv.value.size();
    if (bytes > kOpeningBytesMax) {
      first_dropped = event.revision;
      return;
    }
    event.time = to;
    event.kv.key = opening.bytes.emplace_back(event.kv.key);
    event.kv.value = opening.bytes.emplace_back(event.kv.value);
    opening.events.push_back(event);
  };
  const absl::Status read = ForEachSnapshotRecord(context, fetcher, snapshot, add);
  if (absl::IsDataLoss(read)) {
    add_gap({std::max(kFirstWriteRevision, shared + 1), last}, "the snapshot is damaged");
    return opening;
  }
  RETURN_IF_ERROR(read);
  add_gap({first_compacted, compacted}, "compacted before the first snapshot after the break");
  add_gap({first_dropped, last}, "too many to list from a snapshot");
  return opening;
}

}  // namespace history
